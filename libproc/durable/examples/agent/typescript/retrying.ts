// Makes a client from `@hey-api/openapi-ts` repeat calls and reconnect subscriptions:
//
//     client.setConfig({ baseUrl: 'http://localhost:8000', ...retrying() });

/** Time for which a request is repeated after its first failure. The id of a call is valid for twice as long. */
const REPEATING_MS = 60_000;
/** Seconds after which a host answers with 202 if a promise is still open. Proxies end requests that stay silent. */
const WAIT_S = 25;
/** Time within which a host answers. Hosts up to 0.1.7 ignore `WAIT_S`, and take longer for a promise. */
const ANSWER_MS = 35_000;
/** Time without any data after which a subscription reconnects. Hosts send a comment every 15 seconds. */
const SILENCE_MS = 45_000;
/** Maximum pause before the first repeat, and before later ones. Each pause is a random part of it. */
const PAUSE_MS = 100;
const PAUSE_MAX_MS = 3000;

/** The error that ends a subscription. The loop over its updates throws it. */
export class Failure extends Error {
  readonly status: number;
  /** The error that the method has returned, if it has a type of its own. */
  readonly details: unknown;

  constructor(status: number, body: { error?: string; details?: unknown } | null) {
    super(body?.error ?? `the server has answered with status ${status}`);
    this.status = status;
    this.details = body?.details;
  }
}

/** Returns options for the generated client, in which each POST is a call and each GET is a subscription. */
export function retrying(send: typeof fetch = fetch) {
  return {
    async fetch(input: RequestInfo | URL, init?: RequestInit): Promise<Response> {
      const request = new Request(input, init);
      protectKey(request);
      return request.method === 'GET' ? subscribe(send, request) : call(send, request);
    },
    /** Without this option, the generated client would hide a final error, and reconnect forever. */
    onSseError(error: unknown): never {
      throw error;
    },
  };
}

/** Keeps a proxy that decodes and normalizes paths from passing the request to another entity or route. */
function protectKey({ url, headers }: Request): void {
  const key = new URL(url).pathname.split('/').at(-2) ?? '';
  const segments = key.split(/%2F/i);
  if (segments.includes('..')) {
    throw new Failure(400, { error: 'the key has the segment `..`, which proxies resolve: choose another key' });
  }
  if (segments.length > 1) headers.set('Tepui-Key', key);
}

/** Returns true if the runtime or a proxy has failed, so that a repeat may succeed. */
const isTransient = ({ status, headers }: Response) => status >= 502 && status <= 504 && !headers.has('tepui-returned');

async function pause(failures: number, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  const limit = Math.min(PAUSE_MS * 2 ** failures, PAUSE_MAX_MS);
  await new Promise((resolve) => setTimeout(resolve, Math.random() * limit));
  signal.throwIfAborted();
}

async function call(send: typeof fetch, request: Request): Promise<Response> {
  const { method, headers, credentials, signal } = request;
  const [url, body] = [new URL(request.url), await request.text()];
  if (!headers.has('Idempotency-Key') && !url.searchParams.has('request')) {
    url.searchParams.set('request', `${Date.now()}-${crypto.getRandomValues(new BigUint64Array(2)).join('')}`);
  }
  if (!headers.has('Prefer')) headers.set('Prefer', `wait=${WAIT_S}`);
  let [until, mayHaveRun] = [Infinity, false];
  for (let failures = 0; ; failures++) {
    const began = Date.now();
    const response = await send(url, { method, headers, credentials, signal, body: body || null })
      // The connection can also be lost within the body.
      .then((response) => response.clone().arrayBuffer().then(() => response))
      .catch(() => null);
    if (response?.status === 202) {
      [until, mayHaveRun, failures] = [Infinity, true, 0];
      continue;
    }
    if (response && !isTransient(response)) return response;
    mayHaveRun ||= response?.status !== 503;
    // A caller waits for its promise through any number of restarts.
    if (Date.now() - began > ANSWER_MS) until = Infinity;
    until = Math.min(until, Date.now() + REPEATING_MS);
    if (Date.now() >= until) {
      const error = 'the program has not answered for a minute: the call may have taken effect';
      return response && !mayHaveRun ? response : Response.json({ error }, { status: 504 });
    }
    await pause(failures, signal);
  }
}

/** Returns one stream with the updates of all connections. */
function subscribe(send: typeof fetch, request: Request): Response {
  const cancelled = new AbortController();
  const all = updates(send, request, AbortSignal.any([request.signal, cancelled.signal]));
  const body = new ReadableStream<Uint8Array>({
    pull: async (stream) => stream.enqueue(new TextEncoder().encode(`${(await all.next()).value}\n\n`)),
    cancel: () => cancelled.abort(),
  }, { highWaterMark: 0 }); // an error would discard queued updates
  return new Response(body, { headers: { 'Content-Type': 'text/event-stream' } });
}

/** Yields the text of each update. The first connection has a time limit, and later ones have none. */
async function* updates(send: typeof fetch, request: Request, signal: AbortSignal): AsyncGenerator<string, never> {
  const headers = new Headers(request.headers);
  let until = Date.now() + REPEATING_MS;
  for (let failures = 0; ; failures++) {
    try {
      for await (const event of connect(send, new Request(request, { headers }), signal)) {
        const field = (name: string) => event.match(new RegExp(`(?:^|\n)${name}: ([^\n]*)`))?.[1];
        const [id, data] = [field('id'), field('data')];
        if (data === undefined) continue;
        if (field('event') === 'failure') throw new Failure(JSON.parse(data).status, JSON.parse(data));
        if (id !== undefined) headers.set('Last-Event-ID', id);
        [until, failures] = [Infinity, 0];
        yield event;
      }
    } catch (error) {
      if (error instanceof Failure) throw error;
    }
    if (Date.now() >= until) throw new Failure(504, { error: 'the program has not answered for a minute' });
    await pause(failures, signal);
  }
}

/** Yields the complete events of one connection. Throws a `Failure` for a final status. */
async function* connect(send: typeof fetch, request: Request, signal: AbortSignal): AsyncGenerator<string> {
  const ended = new AbortController();
  const inTime = <T>(promise: Promise<T>): Promise<T> => {
    const timer = setTimeout(() => ended.abort(), SILENCE_MS);
    return promise.finally(() => clearTimeout(timer));
  };
  try {
    const response = await inTime(send(request, { signal: AbortSignal.any([signal, ended.signal]) }));
    if (isTransient(response)) return;
    if (!response.ok || !response.body) {
      throw new Failure(response.status, await inTime(response.json()).catch(() => null));
    }
    if (!response.headers.get('Content-Type')?.startsWith('text/event-stream')) {
      throw new Failure(502, { error: 'the response is not a stream of events: check the URL' });
    }
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ''; ; ) {
      const { done, value } = await inTime(reader.read());
      if (done) return;
      const events = (rest + value).split('\n\n');
      rest = events.pop() ?? '';
      yield* events;
    }
  } finally {
    ended.abort();
  }
}
