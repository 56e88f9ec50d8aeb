// Tests the generated client of the example `agent` with `retrying.ts`. The variable AGENT has the example's URL.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient } from './client/client/index.js';
import { agentApprove, agentAsk, agentCancel, agentFollow, agentLines } from './client/index.js';
import { retrying } from './retrying.js';

/** Returns the options for one conversation. `send` stands for the network. */
function conversation(key: string, send: typeof fetch = fetch) {
  return { path: { key }, client: createClient({ baseUrl: process.env.AGENT, ...retrying(send) }) };
}

const answerTo = (prompt: string) => `This conversation has 1 lines, and the last one is: ${prompt}`;

/** Is only compiled. Each expected error would be missing if the type were `any`. */
export async function types(): Promise<unknown[]> {
  const path = { key: 'types' };
  // @ts-expect-error: the prompt is text
  const { data, error } = await agentAsk({ path, body: { prompt: 5 } });
  const reply: string | undefined = data;
  // @ts-expect-error: the reply is text
  const wrongReply: number | undefined = data;
  const details: 'Busy' | 'NothingToApprove' | 'Cancelled' | undefined = error?.details;
  // @ts-expect-error: `Refusal` has no such variant
  const wrongDetails = error?.details === 'Tired';
  for await (const update of (await agentFollow({ path })).stream) {
    if (update.type === 'snapshot') return update.value.draft satisfies string[];
    // @ts-expect-error: the offset is a number
    if ('Draft' in update.value) return [update.value.Draft.offset satisfies string];
  }
  return [reply, wrongReply, details, wrongDetails];
}

test('a call returns its reply or a typed error', async () => {
  const agent = conversation('a key/with?signs');
  assert.equal((await agentAsk({ ...agent, body: { prompt: 'hi' } })).data, answerTo('hi'));
  const { error, response } = await agentApprove(agent);
  assert.deepEqual([response?.status, error?.details], [409, 'NothingToApprove']);
});

test('a call whose responses are lost takes effect once', async () => {
  const losses: (() => Response)[] = [
    () => { throw new TypeError('the connection was lost'); },
    () => new Response(new ReadableStream({ pull: (body) => body.error(new TypeError('the body was lost')) })),
    ...[502, 503, 504].map((status) => () => new Response('from a proxy', { status })),
  ];
  const urls: string[] = [];
  const agent = conversation('lost', async (url, init) => {
    urls.push(String(url));
    const response = await fetch(url, init);
    return losses.shift()?.() ?? response;
  });
  assert.equal((await agentAsk({ ...agent, body: { prompt: 'hi' } })).data, answerTo('hi'));
  assert.match(urls[0], /\?request=\d+-\w{8,}$/);
  assert.deepEqual(urls, Array(6).fill(urls[0]));
  assert.deepEqual((await agentLines(agent)).data, ['hi', answerTo('hi')]);
});

test('a call is repeated while its promise is open', async () => {
  const statuses: number[] = [];
  const agent = conversation('open', async (url, init) => {
    const headers = new Headers(init?.headers);
    assert.equal(headers.get('Prefer'), 'wait=25');
    if (!statuses.length) headers.set('Prefer', 'wait=5');
    const response = await fetch(url, { ...init, headers });
    if (statuses.push(response.status) === 1) await agentCancel(conversation('open'));
    return response;
  });
  const { error } = await agentAsk({ ...agent, body: { prompt: 'count sheep' } });
  assert.deepEqual([statuses, error?.details], [[202, 409], 'Cancelled']);
});

test('a key that a proxy decodes reaches its own entity or is refused', async () => {
  const decoding: typeof fetch = (url, init) => fetch(String(url).replaceAll('%2F', '/'), init);
  assert.deepEqual((await agentLines(conversation('team/b', decoding))).data, []);
  assert.equal((await agentLines(conversation('./b', decoding))).response?.status, 400);
  await assert.rejects(agentLines({ ...conversation('a/../b'), throwOnError: true }), /choose another key/);
});

test('a call with a key gets no id, and a returned 503 is not repeated', async () => {
  const queries: string[] = [];
  const agent = conversation('keyed', async (url) => {
    queries.push(new URL(String(url)).search);
    return Response.json({ error: 'closed' }, { status: 503, headers: { 'tepui-returned': '1' } });
  });
  const { error } = await agentCancel({ ...agent, headers: { 'Idempotency-Key': 'once' } });
  assert.deepEqual([error?.error, queries], ['closed', ['']]);
});

test('a call ends with 504 after a minute if any attempt may have run', async ({ mock }) => {
  let now = Date.now();
  mock.method(Date, 'now', () => now);
  const statuses = [502, 503, 503];
  const agent = conversation('down', async () => {
    now += 30_000;
    return new Response('', { status: statuses.shift() });
  });
  assert.deepEqual([(await agentCancel(agent)).response?.status, statuses], [504, []]);
});

test('a subscription resumes after a clean end and after a lost connection', async () => {
  const cuts = ['end', 'loss'];
  // The first two connections end in the middle of the first stored event.
  const agent = conversation('followed', async (request, init) => {
    const [response, cut] = [await fetch(request, init), cuts.shift()];
    if (!cut) return response;
    return new Response(response.body?.pipeThrough(new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, stream) {
        const at = Buffer.from(chunk).indexOf('"Line"');
        if (at < 0) return stream.enqueue(chunk);
        stream.enqueue(chunk.slice(0, at));
        if (cut === 'end') stream.terminate();
        else stream.error(new TypeError('the connection was lost'));
      },
    })), response);
  });
  const done = new AbortController();
  const [lines, snapshots]: [string[], boolean[]] = [[], []];
  for await (const update of (await agentFollow({ ...agent, signal: done.signal })).stream) {
    if (update.type === 'event') {
      if ('Line' in update.value) lines.push(update.value.Line);
    } else if (snapshots.push(update.is_resumed) === 1) {
      await agentAsk({ ...conversation('followed'), body: { prompt: 'hi' } });
    }
    if (lines.length >= 2 && snapshots.length >= 2) done.abort();
  }
  assert.deepEqual([lines, snapshots, cuts], [['hi', answerTo('hi')], [false, true], []]);
});

test('a subscription throws if the URL returns a web page', async () => {
  const { stream } = await agentFollow(conversation('page', () => fetch(`${process.env.AGENT}/`)));
  await assert.rejects(stream.next(), /not a stream of events/);
});

test('a subscription throws at a final status', async () => {
  const { stream } = await agentFollow({ ...conversation('refused'), headers: { 'Last-Event-ID': 'wrong' } });
  await assert.rejects(stream.next(), { status: 400, message: /invalid position/ });
});

test('a subscription throws at a failure, after the earlier updates', async () => {
  const events = 'data: 1\n\ndata: 2\n\nevent: failure\ndata: {"error":"deleted","status":410}\n\n';
  const headers = { 'Content-Type': 'text/event-stream' };
  const responses = [new Response('', { status: 502 }), new Response(events, { headers })];
  const { stream } = await agentFollow(conversation('deleted', async () => responses.shift() ?? Response.error()));
  for (const value of [1, 2]) {
    assert.equal((await stream.next()).value, value);
    await new Promise(setImmediate); // lets the wrapper read ahead
  }
  await assert.rejects(stream.next(), { status: 410, message: 'deleted' });
});
