//! Starts a member inside this program, writes a key and reads it back.

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut member = embed::Member::start().await?;
    println!("serving on {:?}", member.endpoints());

    let kv = member.client().await?.kv();
    kv.put("greeting", "hello").await?;
    let found = kv.get("greeting").await?.ok_or("the key is missing")?;
    assert_eq!(found.value, "hello");

    member.stop().await?;
    Ok(())
}
