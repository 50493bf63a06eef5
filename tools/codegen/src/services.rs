//! Generates the gRPC stubs of a service. They have the names and types of its methods, and call
//! the shared code in `crates/api/src/stubs`.

use std::fmt::Write as _;

use prost_build::{Method, Service, ServiceGenerator};

/// Writes a client and a server for every service.
pub(crate) struct Stubs;

impl ServiceGenerator for Stubs {
    fn generate(&mut self, service: Service, text: &mut String) {
        let full_name = format!("{}.{}", service.package, service.proto_name);
        write_client(text, &service, &full_name);
        write_server(text, &service, &full_name);
    }
}

fn write_client(text: &mut String, service: &Service, full_name: &str) {
    let Service { name, methods, .. } = service;
    let module = snake(name);
    let mut calls = String::new();
    for method in methods {
        let (request, response, kind) = types(method);
        let (request, response) = match method.client_streaming {
            true => (format!("IntoStreamingRequest<Message = {request}>"), response),
            false => (format!("IntoRequest<{request}>"), response),
        };
        let response = match method.server_streaming {
            true => format!("Streaming<{response}>"),
            false => response,
        };
        write!(
            calls,
            "pub async fn {}(&mut self, request: impl {request}) -> Answer<{response}> {{
                 self.{kind}(\"/{full_name}/{}\", request).await
             }}\n",
            method.name, method.proto_name,
        )
        .expect("writing to a string cannot fail");
    }
    write!(
        text,
        "/// Calls of `{full_name}`.
         #[cfg(feature = \"client\")]
         pub mod {module}_client {{
             use crate::stubs::client::*;
             #[derive(Clone, Copy, Debug)]
             pub struct {name}Calls;
             pub type {name}Client<T> = Client<T, {name}Calls>;
             impl<T: Transport> {name}Client<T> {{ {calls} }}
         }}\n"
    )
    .expect("writing to a string cannot fail");
}

fn write_server(text: &mut String, service: &Service, full_name: &str) {
    let Service { name, methods, .. } = service;
    let module = snake(name);
    let mut declared = String::new();
    let mut routes = String::new();
    for method in methods {
        let (request, response, kind) = types(method);
        let request = match method.client_streaming {
            true => format!("Streaming<{request}>"),
            false => request,
        };
        let response = match method.server_streaming {
            true => {
                let stream = format!("{}Stream", method.proto_name);
                writeln!(declared, "type {stream}: Messages<{response}>;")
                    .expect("writing to a string cannot fail");
                format!("Self::{stream}")
            }
            false => response,
        };
        let called = &method.name;
        writeln!(
            declared,
            "async fn {called}(&self, request: Request<{request}>) -> Answer<{response}>;"
        )
        .expect("writing to a string cannot fail");
        writeln!(
            routes,
            "\"/{full_name}/{}\" => call.{kind}(service, |service, request| async move {{
                 service.{called}(request).await
             }}),",
            method.proto_name,
        )
        .expect("writing to a string cannot fail");
    }
    write!(
        text,
        "/// Methods of `{full_name}`.
         #[cfg(feature = \"server\")]
         pub mod {module}_server {{
             use crate::stubs::server::*;
             #[async_trait]
             pub trait {name}: Send + Sync + 'static {{ {declared} }}
             #[derive(Clone, Copy, Debug)]
             pub struct {name}Methods;
             pub type {name}Server<T> = Server<T, {name}Methods>;
             impl<T: {name}> Methods<T> for {name}Methods {{
                 const SERVICE: &'static str = \"{full_name}\";
                 fn answer<B: Incoming>(service: Arc<T>, call: Call<B>) -> Answering {{
                     match call.path() {{ {routes} _ => call.unimplemented(), }}
                 }}
             }}
         }}\n"
    )
    .expect("writing to a string cannot fail");
}

/// Returns a method's request type, its response type, and the function in `stubs` for its kind.
fn types(method: &Method) -> (String, String, &'static str) {
    let kind = match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (false, true) => "server_streaming",
        (true, true) => "streaming",
        (true, false) => panic!("{}: no stubs for streams of clients alone", method.proto_name),
    };
    (format!("super::{}", method.input_type), format!("super::{}", method.output_type), kind)
}

/// Converts a service name to snake case. All of them are single words.
fn snake(name: &str) -> String {
    assert!(!name[1..].contains(char::is_uppercase), "{name} is more than one word");
    name.to_lowercase()
}
