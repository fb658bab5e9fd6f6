//! Places an order: the row and its event, in one transaction.
//!
//! Usage: `DATABASE_URL=postgres://... cargo run -- ID CENTS`

use std::{env, error::Error};

use sqlx::{Connection, PgConnection};

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().skip(1).collect();
    let [id, cents] = args.as_slice() else {
        return Err("usage: place-order ID CENTS".into());
    };
    let url = env::var("DATABASE_URL")?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    Ok(runtime.block_on(place(&url, id.parse()?, cents.parse()?))?)
}

async fn place(url: &str, id: i64, cents: i64) -> sqlx::Result<()> {
    let mut db = PgConnection::connect(url).await?;

    // A transaction that is dropped before its commit rolls back.
    let mut tx = db.begin().await?;
    sqlx::query("INSERT INTO orders (id, cents) VALUES ($1, $2)")
        .bind(id)
        .bind(cents)
        .execute(&mut *tx)
        .await?;
    sqlx::query("SELECT outbox_write('orders', $1, 'order.placed', $2)")
        .bind(id.to_string())
        .bind(format!(r#"{{"id":{id},"cents":{cents}}}"#))
        .execute(&mut *tx)
        .await?;
    tx.commit().await?;

    db.close().await
}
