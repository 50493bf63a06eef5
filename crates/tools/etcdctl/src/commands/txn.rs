//! `txn`: runs a transaction from standard input. The input has three parts, each followed by an
//! empty line: the comparisons, the requests for success, and the requests for failure.

mod comparison;
mod request;
mod script;

use std::io::{IsTerminal, Write};

use go_flags::{
    Command, Group, Invocation,
    exit::Outcome,
    flag::{Flag, Kind},
};

use super::arguments::none;
use crate::session::Session;
use printer::Output;

pub(crate) static COMMAND: Command =
    Command::new("txn [options]", "Runs several requests as one transaction", run)
        .long(
            "Reads a transaction from standard input and runs it atomically. It has three parts,\n\
           each terminated by an empty line or by the end of the input:\n\
           1) comparisons,\n\
           2) requests to run if all comparisons are true,\n\
           3) requests to run otherwise.\n\n\
           A comparison is TARGET(\"key\") OP \"value\": TARGET is ver, create, mod, val or lease, \
           OP is\n=, !=, < or >. A request is a get, put or del command with its flags. A string in \
           quotes\nmay span several lines. Lines that begin with # are ignored.\n\n\
           $ etcdctl txn <<< 'mod(\"key1\") > \"0\"\n\n\
           put key1 \"overwrote-key1\"\n\n\
           put key1 \"created-key1\"\n\n'",
        )
        .example(
            "  printf '%s\\n' 'val(\"greeting\") = \"hello\"' '' 'put greeting hi' '' \
             'get greeting' | etcdctl txn",
        )
        .group(Group::KeyValue)
        .flags(&[Flag::new("interactive", Kind::Bool, "prompt for each part of the transaction").short('i')]);

fn run(invocation: &Invocation) -> Outcome {
    none(invocation, "txn command does not accept argument")?;
    let session = Session::open(invocation)?;
    let client = session.client()?;
    let interactive = session.flags.bool("interactive");
    let prompt = |text: &str| -> Outcome {
        if interactive {
            writeln!(std::io::stdout(), "{text}")?;
        }
        Ok(())
    };
    let input = std::io::stdin();
    let typed = input.is_terminal();
    let transaction = script::read(Box::new(input.lock()), typed, &prompt)?;
    let response = session.run(session.limited(&client).txn(transaction))?;
    session.print(&Output::Txn(&response))
}
