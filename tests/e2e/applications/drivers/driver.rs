//! The application in Rust. `tests/e2e/applications/players.py` describes its protocol.

use std::{
    env,
    error::Error,
    fs,
    io::{self, Write},
    time::Duration,
};

use client::{
    API_KEY_VARIABLE, Client, ClientError, Consumer, Producer, ProducerOptions, Spool, Watch,
    error::SPOOL_FULL,
};
use proof::stream_name::StreamName;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use types::{Record, Seq};

type Outcome<T> = Result<T, Box<dyn Error>>;

struct Driver {
    client: Client,
    stream: StreamName,
    producer: Option<Producer>,
    consumer: Option<Consumer>,
    watch: Option<Watch>,
}

impl Driver {
    async fn perform(&mut self, given: &Value) -> Outcome<Value> {
        let text = |name: &str| given[name].as_str().ok_or_else(|| format!("the call has no {name}"));
        let number = |name: &str| given[name].as_f64().ok_or_else(|| format!("the call has no {name}"));
        match (text("call")?, &self.producer) {
            ("producer", _) => {
                let spool = text("spool").map_or(Spool::Memory, |path| Spool::Directory(path.into()));
                let mut options = ProducerOptions::default();
                if let Some(bytes) = given["max_bytes"].as_u64() {
                    options = options.max_bytes(bytes);
                }
                self.producer = Some(self.client.producer_with(&self.stream, spool, options)?);
            }
            ("send", Some(producer)) => producer.send(text("event")?)?,
            ("flush", Some(producer)) => producer.flush(Duration::from_secs_f64(number("secs")?)).await?,
            ("close", Some(producer)) => producer.close().await?,
            ("replay", Some(producer)) => {
                let file = fs::read_to_string(text("path")?)?;
                let events: Vec<&str> = file.lines().collect();
                let began = Instant::now();
                for event in events {
                    producer.send(event)?;
                }
                producer.flush(Duration::from_secs_f64(number("secs")?)).await?;
                return Ok(json!({ "secs": began.elapsed().as_secs_f64() }));
            }
            ("consumer", _) => {
                let cursor = text("cursor").ok().map(str::to_owned);
                let mut consumer = self.client.consumer(&self.stream).with_cursor(cursor);
                if let Ok(query) = text("query") {
                    consumer = consumer.with_query(query);
                }
                self.consumer = Some(consumer.with_limit(number("limit")? as usize));
            }
            ("watch", _) => {
                let start = given["start"].as_u64().map(Seq);
                self.watch = Some(self.client.watch(start, self.stream.prefix()).await?);
            }
            ("next", _) => return self.next().await,
            _ => return Err(format!("cannot do {given}").into()),
        }
        Ok(json!({}))
    }

    async fn next(&mut self) -> Outcome<Value> {
        if let Some(consumer) = &mut self.consumer {
            let batch = consumer.next().await?;
            return Ok(json!({ "events": listed(&batch.events), "cursor": batch.cursor, "lag": batch.lag }));
        }
        let watch = self.watch.as_mut().ok_or("there is no consumer and no watch")?;
        loop {
            if let Ok(record) = watch.next().await {
                return Ok(json!({ "events": listed(&[record]) }));
            }
            match watch.resume().await {
                Err(error) if error.is_retryable() => sleep(Duration::from_millis(100)).await,
                resumed => resumed?,
            }
        }
    }
}

fn listed(records: &[Record]) -> Vec<Value> {
    records.iter().map(|record| json!([record.seq.0, String::from_utf8_lossy(&record.value)])).collect()
}

fn describe(error: &ClientError) -> Value {
    let name = if error.slug() == SPOOL_FULL { "SpoolFull" } else { error.slug() };
    match error.history_lost() {
        None => json!({ "error": name, "message": error.to_string() }),
        Some(lost) => json!({
            "error": "HistoryLost",
            "message": error.to_string(),
            "reason": lost.reason.to_string(),
            "parts_at": lost.parts_at.0,
            "cursor": lost.cursor,
        }),
    }
}

#[tokio::main(worker_threads = 1)]
async fn main() -> Outcome<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [servers, stream, timeout] = arguments.as_slice() else {
        return Err("usage: application-driver URL,… STREAM TIMEOUT".into());
    };
    let (api_key, timeout) = (env::var(API_KEY_VARIABLE)?, Duration::from_secs(timeout.parse()?));
    let mut clients = Vec::new();
    for url in servers.split(',') {
        clients.push(Client::new(url)?.with_api_key(&api_key)?.with_timeout(timeout));
    }
    let client = clients.remove(0).or_any_of(clients);
    let mut driver = Driver { client, stream: stream.parse()?, producer: None, consumer: None, watch: None };
    for line in io::stdin().lines() {
        let answer = match driver.perform(&serde_json::from_str(&line?)?).await {
            Ok(answer) => answer,
            Err(error) => describe(&*error.downcast::<ClientError>()?),
        };
        io::stdout().write_all(format!("{answer}\n").as_bytes())?;
    }
    Ok(())
}
