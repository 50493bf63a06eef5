//! Finds the method that a path of the gateway calls (`docs/internals/spec/http.md`, section 3.1).

use go_text::protojson::Method;

use crate::http::grpc::methods::ROUTES;

/// Returns the method that a path calls.
pub(super) fn find(path: &str) -> Option<&'static Method> {
    let below = path.strip_prefix("/v3/")?;
    let (_, method) = ROUTES.iter().find(|(path, ..)| *path == below)?;
    go_text::protojson::method(method)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_method_but_one_has_a_path() {
        assert_eq!(ROUTES.len(), 51);
        let called: BTreeSet<&str> = ROUTES
            .iter()
            .map(|(path, ..)| find(&format!("/v3/{path}")).expect("a method of the tables").path)
            .collect();
        let all: BTreeSet<&str> =
            go_text::protojson::METHODS.iter().map(|method| method.path).collect();
        let without: Vec<_> = all.difference(&called).collect();
        assert_eq!(without, [&"/etcdserverpb.KV/RangeStream"]);
        assert!(find("/v3/kv/range/").is_none() && find("/v4/kv/range").is_none());
    }
}
