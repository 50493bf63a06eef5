//! The implementations of the v2 commands.

pub(crate) mod auth;
pub(crate) mod health;
pub(crate) mod keys;
pub(crate) mod member;

use crate::v2::{
    Context,
    error::{Exit, Outcome},
    keys::Response,
    print_line,
};

fn no_arguments(context: &Context) -> Outcome {
    match context.args.is_empty() {
        true => Ok(()),
        false => Err(Exit::line("No arguments accepted")),
    }
}

/// Prints a response in the format that `--output` selects.
fn show(context: &Context, response: &Response) -> Outcome {
    let node = response.node();
    let previous = response.prev_node.as_ref().map(|node| node.value.as_str());
    let deleted = response.action == "delete";
    match context.flags.text("output") {
        "simple" if deleted => {
            print_line(format!("PrevNode.Value: {}", previous.unwrap_or_default()))
        }
        "simple" => print_line(&node.value),
        "extended" => {
            print_line(format!("Key: {}", node.key))?;
            print_line(format!("Created-Index: {}", node.created_index))?;
            print_line(format!("Modified-Index: {}", node.modified_index))?;
            if let Some(value) = previous {
                print_line(format!("PrevNode.Value: {value}"))?;
            }
            print_line(format!("TTL: {}", node.ttl))?;
            print_line(format!("Index: {}", response.index))?;
            if deleted { Ok(()) } else { print_line(format!("\n{}", node.value)) }
        }
        "json" => print_line(response.to_json()),
        other => {
            eprintln!("Unsupported output format: {other}");
            Ok(())
        }
    }
}
