// A server in front of a node, on an origin of its own: it can change what the node says, and serve pages beside it.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { pipeline } from 'node:stream/promises';

const KEPT = ['content-type', 'idempotency-replayed', 'retry-after', 'scribe-start', 'scribe-end', 'scribe-expired-before', 'scribe-time-ms', 'scribe-seen', 'scribe-writer'];

/**
 * Starts one. `change(path, text)` gives what is said instead of `text`, or a status; `pages(path, body)` answers what is not the
 * node's, with `{ type, text }`, and breaks the connection when it throws; `headers(path)` adds headers.
 */
export async function startProxy(t, target, { change = (_, text) => text, pages = () => undefined, headers: added = () => ({}) } = {}) {
  const answer = async (request, response) => {
    const body = Buffer.concat(await request.toArray());
    const page = await pages(request.url, body);
    if (page) {
      response.writeHead(200, { 'content-type': page.type }).end(page.text);
      return;
    }
    // The node compares it with the page's own origin.
    const headers = { ...request.headers, 'x-forwarded-host': request.headers.host };
    delete headers.host;
    delete headers.connection;
    const given = await fetch(target() + request.url, {
      method: request.method,
      headers,
      body: body.length > 0 ? body : undefined,
    });
    const kept = KEPT.filter((name) => given.headers.has(name)).map((name) => [name, given.headers.get(name)]);
    response.statusCode = given.status;
    response.setHeaders(new Map([...kept, ...Object.entries(added(request.url))]));
    const type = given.headers.get('content-type');
    if (type === 'application/octet-stream') {
      response.end(Buffer.from(await given.arrayBuffer()));
    } else if (type === 'text/event-stream') {
      // It has no end of its own.
      const changed = async function* (chunks) {
        for await (const chunk of chunks) yield change(request.url, Buffer.from(chunk).toString());
      };
      await pipeline(given.body, changed, response);
    } else {
      const changed = change(request.url, await given.text());
      if (typeof changed === 'number') response.statusCode = changed;
      response.end(String(changed));
    }
  };
  const server = createServer((request, response) => {
    answer(request, response).catch(() => response.destroy());
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  return `http://127.0.0.1:${server.address().port}`;
}
