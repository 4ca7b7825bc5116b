//! Five everyday questions about generated events. Their answers are worked out while the events are written.

use std::{
    collections::{BTreeMap, VecDeque},
    error::Error,
    time::{Duration, Instant},
};

use client::Client;
use serde::Deserialize;

use crate::engine::searches::encoded;
use crate::{
    commands::check::bounds::What,
    engine::workload::events::{Shape, event},
};

const STREAM: &str = "searched";
const BATCH: u64 = 4_096;
const NEWEST: usize = 100;
/// Has one event in a thousand.
const USER: &str = "user-7290";

#[derive(Clone, Copy, Debug)]
pub enum Question {
    Id,
    User,
    Newest,
    /// A part of an id that is too short for the filters.
    Fragment,
    Count,
}

impl Question {
    pub const ALL: [Self; 5] = [Self::Id, Self::User, Self::Newest, Self::Fragment, Self::Count];

    pub const fn bound(self) -> What {
        match self {
            Self::Id => What::SearchIdMs,
            Self::User => What::SearchUserMs,
            Self::Newest => What::SearchNewestMs,
            Self::Fragment => What::SearchFragmentMs,
            Self::Count => What::SearchCountMs,
        }
    }
}

#[derive(Deserialize)]
struct Fields<'a> {
    id: &'a str,
    action: &'a str,
    outcome: &'a str,
    #[serde(borrow)]
    user: User<'a>,
}

#[derive(Deserialize)]
struct User<'a> {
    id: &'a str,
}

fn line(number: u64) -> Result<String, Box<dyn Error>> {
    let mut line = Vec::new();
    event(Shape::App, 1, number, &mut line);
    Ok(String::from_utf8(line)?)
}

/// A stream of events, and the answers to the questions.
#[derive(Default)]
pub struct Questions {
    id: String,
    fragment: String,
    with_id: Vec<String>,
    of_user: Vec<String>,
    /// Newest first.
    denied: VecDeque<String>,
    with_fragment: Vec<String>,
    actions: BTreeMap<String, u64>,
}

impl Questions {
    /// Writes `count` events.
    pub async fn write(client: &Client, count: u64) -> Result<Self, Box<dyn Error>> {
        let id = serde_json::from_str::<Fields<'_>>(&line(count / 2)?)?.id.to_owned();
        let mut questions = Self { fragment: id[4..11].to_owned(), id, ..Self::default() };
        for first in (0..count).step_by(BATCH as usize) {
            let lines = (first..count.min(first + BATCH)).map(line).collect::<Result<Vec<_>, _>>()?;
            client.append_events(&STREAM.parse()?, &lines, None).await?;
            lines.iter().try_for_each(|line| questions.add(line))?;
        }
        Ok(questions)
    }

    fn add(&mut self, line: &str) -> serde_json::Result<()> {
        let fields: Fields<'_> = serde_json::from_str(line)?;
        for (answer, matches) in [
            (&mut self.with_id, fields.id == self.id),
            (&mut self.of_user, fields.user.id == USER),
            (&mut self.with_fragment, line.contains(&self.fragment)),
        ] {
            answer.extend(matches.then(|| line.to_owned()));
        }
        if fields.outcome == "denied" {
            self.denied.push_front(line.to_owned());
            self.denied.truncate(NEWEST);
        }
        *self.actions.entry(fields.action.to_owned()).or_default() += 1;
        Ok(())
    }

    /// Asks a question, and gives the time that it took.
    ///
    /// # Errors
    /// When a request fails or the answer is wrong.
    pub async fn ask(&self, client: &Client, question: Question) -> Result<Duration, String> {
        let began = Instant::now();
        let oldest_first = async |stages: String| events(client, &stages, false, usize::MAX).await;
        let is_right = match question {
            Question::Id => {
                oldest_first(format!("| json | id=`{}`", self.id)).await.map(|all| all == self.with_id)
            }
            Question::User => {
                oldest_first(format!("| json | user_id=`{USER}`")).await.map(|all| all == self.of_user)
            }
            Question::Newest => {
                events(client, "| json | outcome=`denied`", true, NEWEST).await.map(|all| self.denied == all)
            }
            Question::Fragment => {
                oldest_first(format!("|= `{}`", self.fragment)).await.map(|all| all == self.with_fragment)
            }
            Question::Count => actions(client).await.map(|counts| counts == self.actions),
        };
        let name = question.bound().key();
        match is_right {
            Ok(true) => Ok(began.elapsed()),
            Ok(false) => Err(format!("{name}: the answer differs from a plain scan of the events")),
            Err(error) => Err(format!("{name}: {error}")),
        }
    }
}

/// Up to `limit` matching events, page by page.
async fn events(
    client: &Client,
    stages: &str,
    is_descending: bool,
    limit: usize,
) -> Result<Vec<String>, Box<dyn Error>> {
    #[derive(Deserialize)]
    struct Page {
        records: Vec<Record>,
        next: u64,
        end: u64,
    }
    #[derive(Deserialize)]
    struct Record {
        value: String,
    }
    let query = encoded(&format!("{{stream=`{STREAM}`}} {stages}"));
    let order = if is_descending { "desc" } else { "asc" };
    let (mut found, mut range) = (Vec::new(), String::new());
    loop {
        let page_limit = (limit - found.len()).min(10_000);
        let path = format!("/api/v1/records?query={query}&order={order}&limit={page_limit}{range}");
        let Page { records, next, end } = serde_json::from_slice(&client.get_bytes(&path).await?)?;
        found.extend(records.into_iter().map(|record| record.value));
        if next == end || found.len() >= limit {
            return Ok(found);
        }
        range =
            if is_descending { format!("&from={end}&to={next}") } else { format!("&from={next}&to={end}") };
    }
}

async fn actions(client: &Client) -> Result<BTreeMap<String, u64>, Box<dyn Error>> {
    let query = encoded(&format!("sum by (action) (count_over_time({{stream=`{STREAM}`}} | json [1d]))"));
    let answer = client.get_json(&format!("/api/loki/api/v1/query?query={query}")).await?;
    let count = |series: &serde_json::Value| {
        Some((series["metric"]["action"].as_str()?.to_owned(), series["value"][1].as_str()?.parse().ok()?))
    };
    let counts = answer["data"]["result"].as_array().and_then(|result| result.iter().map(count).collect());
    Ok(counts.ok_or("invalid response: expected a vector of counts by action")?)
}
