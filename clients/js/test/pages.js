// The dashboard's page in Chromium, for tests.

import assert from 'node:assert/strict';
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';
import { after, before } from 'node:test';

import { chromium } from 'playwright-core';

const executablePath = process.env.PATH.split(delimiter).map((folder) => join(folder, 'chromium')).find((path) => {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
});
export const skip = executablePath ? false : 'chromium is not installed';

let browser;
before(async () => {
  if (executablePath) browser = await chromium.launch({ executablePath });
});
after(() => browser?.close());

/** Opens a page of its own, which may neither fail nor ask anybody but its server and the origins in `others`. */
export async function open(t, url, { hash = '', others = [], ...options } = {}) {
  const context = await browser.newContext(options);
  t.after(() => context.close());
  const page = await context.newPage();
  page.setDefaultTimeout(40_000);
  const wrong = [];
  page.on('pageerror', (error) => wrong.push(error.stack));
  page.on('console', (message) => /Content Security|Trusted/.test(message.text()) && wrong.push(message.text()));
  page.on('request', (request) => [url, ...others].includes(new URL(request.url()).origin) || request.url().startsWith('blob:') || wrong.push(request.url()));
  t.after(() => assert.deepEqual(wrong, []));
  await page.goto(`${url}/ui${hash}`);
  return page;
}

/** Waits until an element has this text. */
export const says = (page, selector, text) => page.locator(selector).filter({ hasText: text }).first().waitFor();

export const HOSTILE = '<img src=x onerror=alert(1)>\u202e\u0007';
