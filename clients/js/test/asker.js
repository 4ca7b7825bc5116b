// Asks the questions of tests/e2e/logql/ways.py: a list of them in, a list of replies out.
// Usage: node asker.js URL client|steps|dashboard

import { execFileSync } from 'node:child_process';
import { json } from 'node:stream/consumers';

import { Client, ServerError } from '../src/node.js';

const [url, way] = process.argv.slice(2);
const questions = (await json(process.stdin)).map(({ query, is_metric: isMetric, since, until }) =>
  ({ query, isMetric, since: new Date(since * 1_000), until: new Date(until * 1_000) }));

/** What counts is what the program is told without asking. */
async function askClient({ query, isMetric, since, until }) {
  if (way === 'steps' && !isMetric) return null;
  const [ledger, said] = [new Client(url), []];
  console.warn = (text) => said.push(text);
  try {
    if (way === 'steps') {
      const series = await ledger.countRange(query, { since, until, step: `${until - since}ms` });
      const last = ({ labels, samples }) => samples.filter(([at]) => at.getTime() === until.getTime()).map(([, value]) => [labels, `${value}`]);
      return { groups: series.flatMap(last), said };
    }
    if (isMetric) return { groups: (await ledger.count(query, { time: until })).map(({ labels, value }) => [labels, `${value}`]), said };
    const events = [];
    for await (const { seq } of ledger.search(query, { since, until, page: 7 })) events.push(seq);
    return { events, said };
  } catch (error) {
    if (!(error instanceof ServerError || error instanceof TypeError)) throw error;
    return { said: [error.message] };
  }
}

/** Runs in the page: goes to the address of a search, and reads what is shown once the search has ended. */
async function readPage({ hash, isMetric }) {
  const { document, location } = globalThis;
  const part = (name) => document.getElementById(`events-${name}`);
  const texts = (elements) => [...elements].map((element) => element.textContent);
  await new Promise((resolve) => {
    globalThis.addEventListener('hashchange', resolve, { once: true });
    location.hash = hash;
  });
  for (const deadline = Date.now() + 30_000; ; ) {
    await new Promise((resolve) => setTimeout(resolve, 5));
    if (part('running').hidden) break;
    if (Date.now() > deadline) return { said: ['the search does not end'] };
  }
  if (!part('error').hidden) return { said: [part('error').textContent] };
  const said = texts(part('warnings').children);
  if (!isMetric) return { events: [...part('rows').children].map((row) => Number(row.dataset.seq)).reverse(), said };
  // The period is one step, so both tables have one row for each group.
  const [heading, ...rows] = [...([part('counts'), part('steps')].find((table) => table && !table.hidden)?.rows ?? [])].map((row) => [...row.cells].map((cell) => cell.title || cell.textContent));
  const groups = rows.map((cells) => {
    const { Value: value, ...labels } = Object.fromEntries(cells.map((cell, at) => [heading[at], cell]).filter(([name]) => !name.startsWith('Start (')));
    return [labels, value.replace(/[,\s]/g, '')];
  });
  return { groups, said };
}

const replies = [];
if (way === 'dashboard') {
  const { chromium } = await import('playwright-core');
  const browser = await chromium.launch({ executablePath: execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim() });
  try {
    const page = await browser.newPage({ locale: 'en-US' });
    await page.goto(`${url}/ui#/streams`);
    await page.locator('#streams-said').filter({ hasText: /\d streams/ }).waitFor();
    for (const [number, { query, isMetric, since, until }] of questions.entries()) {
      // The number makes each address a new one.
      const hash = `#/search?${new URLSearchParams({ q: query, since: since.toISOString(), until: until.toISOString(), number })}`;
      replies.push(await page.evaluate(readPage, { hash, isMetric }));
    }
  } finally {
    await browser.close();
  }
} else {
  for (const question of questions) replies.push(await askClient(question));
}
console.log(JSON.stringify(replies));
