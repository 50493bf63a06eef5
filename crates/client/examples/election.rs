//! Campaigns in an election, leads until Ctrl-C is pressed, and then lets the next candidate lead.
//!
//! Run it in two terminals with `cargo run -p client --example election -- http://127.0.0.1:2379`.

use std::error::Error;

use client::{Client, Election, Session};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::connect(std::env::args().skip(1)).await?;
    let name = format!("process {}", std::process::id());
    lead(&client, &name, async {
        println!("{name} is the leader; press Ctrl-C to resign");
        drop(tokio::signal::ctrl_c().await);
    })
    .await
}

pub(crate) async fn lead(
    client: &Client,
    name: &str,
    work: impl Future<Output = ()>,
) -> Result<(), Box<dyn Error>> {
    // If this process dies, its session expires after 30 seconds, and the next candidate is
    // elected.
    let session = Session::new(client, 30).await?;
    let mut election = Election::new(&session, "/elections/scheduler");
    election.campaign(name).await?;

    tokio::select! {
        biased;
        () = session.done() => return Err("the session expired, so leadership was lost".into()),
        () = work => {}
    }

    election.resign().await?;
    session.close().await?;
    Ok(())
}
