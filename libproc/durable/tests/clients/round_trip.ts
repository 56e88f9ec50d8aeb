// Sends each value of `values.json` through a generated client: as an argument, a reply, an error, and an argument of a
// subscription. The variable ECHO has the URL of `echo_types`.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

import { client } from './client/client.gen.js';
import * as api from './client/index.js';
import { retrying } from './retrying.js';
import { requests } from './values.js';

type Name = keyof api.Arguments;
type Camel<Text> = Text extends `${infer Head}_${infer Tail}` ? `${Head}${Capitalize<Camel<Tail>>}` : Text & string;
type Method<N extends Name> = (typeof api)[Camel<`echo_${N}`> & keyof typeof api];
type Call = (options: object) => Promise<{ data?: unknown; error?: { details?: unknown } }>;
type Parameter = { name: string; schema: { contentMediaType?: string } };
type ValueIn<Options> = Options extends { body: { value?: infer Value } } ? Value : never;
export type Requests = { [N in Name]: ValueIn<Parameters<Method<N>>[0]>[] };
export type Replies = { [N in Name]: api.Arguments[N][] };

// The types must also reject wrong values.
// @ts-expect-error: the variant does not exist
'Medium' satisfies api.LevelInput;
// @ts-expect-error: the variant lacks its fields
({ type: 'added' }) satisfies api.Internal;
// @ts-expect-error: the values of the map are structs
[{ 1: 'a' }] satisfies Requests['by_number'];
// @ts-expect-error: the variant does not exist
'Gold' satisfies api.EchoFollowData['query']['tier'];

client.setConfig({ baseUrl: process.env.ECHO, ...retrying() });
const path = { key: 'a' };

for (const [name, values] of Object.entries(requests)) {
  const method = `echo_${name}`.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
  const call = api[method as keyof typeof api] as Call;
  for (const value of values) {
    const { data, error } = await call({ path, body: { value, refuse: false } });
    assert.deepEqual({ name, data, error }, { name, data: value, error: undefined });
    const refused = await call({ path, body: { value, refuse: true } });
    assert.deepEqual({ name, details: refused.error?.details }, { name, details: value });
  }
}

const { paths } = JSON.parse(readFileSync('openapi.json', 'utf8'));
const parameters: Parameter[] = paths['/echo/{key}/follow'].get.parameters;
const isJson = (name: string): boolean => parameters.some((it) => it.name === name && it.schema.contentMediaType);
for (let round = 0; Object.values(requests).some((values) => round < values.length); round++) {
  const sent = Object.entries(requests).map(([name, values]) => [name, values[round % values.length]] as const);
  const query = Object.fromEntries(sent.map(([name, value]) => [name, isJson(name) ? JSON.stringify(value) : value]));
  const done = new AbortController();
  const { stream } = await api.echoFollow({ path, query: query as api.EchoFollowData['query'], signal: done.signal });
  const { value: snapshot } = await stream.next();
  assert.ok(snapshot && 'value' in snapshot);
  assert.deepEqual(snapshot.value, Object.fromEntries(sent));
  done.abort();
}
