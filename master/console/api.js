// @ts-check
/** @file Requests to the master, and to agents through it. Reads event streams. Signs in. */

const KEPT = 'tepui.authorization';

/** Schedulers return errors as JSON, others as text. @param {string} text @returns {string} */
function reason(text) {
  try {
    return JSON.parse(text).message ?? text;
  } catch {
    return text.trim();
  }
}

/** Returns the reason why a request failed, as the server gave it. */
export class Refused extends Error {
  /** @param {number} status @param {string} text */
  constructor(status, text) {
    super(reason(text) || `HTTP ${status}`);
    this.status = status;
  }
}

/** @param {Uint8Array} bytes */
const base64 = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));

/** Stores credentials until this tab is closed. A cluster can require a token as well as a name. @param {string} text */
function keep(text) {
  const [scheme] = text.split(' ');
  const others = (sessionStorage.getItem(KEPT) ?? '').split(', ').filter((one) => one && !one.startsWith(`${scheme} `));
  sessionStorage.setItem(KEPT, [...others, text].join(', '));
}

/** Signs in with the token of the cluster's secret. @param {string} token */
export const signInWithToken = (token) => keep(`Bearer ${token.trim().replace(/^(Authorization: *)?Bearer +/i, '').replace(/[^!-~]/g, '?')}`);

/** Signs in with a name and a secret of the credentials file. @param {string} name @param {string} secret */
export const signInByName = (name, secret) =>
  keep(`Basic ${base64(new TextEncoder().encode(`${name}:${secret}`))}`);

/** Leaves the credentials for the page of another master in this tab. The name of a window is in no request or history, and `early.js` clears it. */
export function handOver() {
  const kept = sessionStorage.getItem(KEPT);
  if (kept) window.name = `${KEPT} ${kept}`;
}

export const signOut = () => sessionStorage.removeItem(KEPT);
export const isSignedIn = () => sessionStorage.getItem(KEPT) !== null;

/** Sends a request with the credentials. @param {string} path @param {RequestInit} options */
function sendRequest(path, options) {
  const headers = new Headers(options.headers);
  const kept = sessionStorage.getItem(KEPT);
  if (kept) headers.set('Authorization', kept);
  // With TLS, the browser sends its client certificate. Otherwise it must not open its own login dialog.
  const credentials = location.protocol === 'https:' ? 'same-origin' : 'omit';
  return fetch(path, { ...options, headers, credentials });
}

/**
 * Asks for a path, relative to this page.
 * @param {string} path @param {RequestInit} [options] @param {Promise<Response>} [asked] The request, if it has been sent already.
 * @returns {Promise<Response>}
 */
export async function ask(path, options = {}, asked = sendRequest(path, options)) {
  const kept = isSignedIn();
  let response = await asked;
  // A master that is starting refuses valid tokens, so only a refusal by the leader signs the user out. Only the leader serves this image.
  if (response.status === 401 && kept) {
    const image = await sendRequest('console/icon.svg', { redirect: 'manual', cache: 'no-store' });
    if (!image.ok) throw new Refused(503, 'This master is not the leader.');
    response = await sendRequest(path, options);
  }
  if (response.ok) return response;
  const refused = new Refused(response.status, (await response.text()).slice(0, 2000));
  if (response.status === 403) dispatchEvent(new Event('refused'));
  if (response.status === 401) {
    const how = response.headers.get('WWW-Authenticate') ?? '';
    dispatchEvent(new CustomEvent('signin', { detail: { how, wrong: kept, why: refused.message } }));
  }
  throw refused;
}

/** @param {string} path @param {RequestInit} [options] @returns {Promise<any>} */
export const json = async (path, options) => (await ask(path, options)).json();

/** Sends a call of the operator API. @param {object} call */
export const call = (call) => act('api/v1', 'POST', call);

/** Sends a command that is not a call of the operator API. @param {string} path @param {string} [method] @param {object} [body] */
export const act = (path, method = 'POST', body) =>
  ask(path, { method, ...(body && { headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) }) });

/** @param {Record<string, string | number>} query */
const asked = (query) => new URLSearchParams(Object.entries(query).map(([name, value]) => [name, String(value)]));

/**
 * Opens a WebSocket. Browsers send no header with it: what is shown to the master goes among the protocols.
 * @param {string} path @param {Record<string, string | number>} query @param {string} protocol
 */
export function websocket(path, query, protocol) {
  const url = new URL(`${path}?${asked(query)}`, document.baseURI);
  url.protocol = url.protocol.replace('http', 'ws');
  const kept = sessionStorage.getItem(KEPT);
  return new WebSocket(url, kept ? [protocol, `authorization.${encodeURIComponent(kept)}`] : [protocol]);
}

/** Requests a page of an agent through the master. @param {string} agent @param {string} page @param {Record<string, string | number>} [query] */
export function atAgent(agent, page, query = {}) {
  return `agents/${encodeURIComponent(agent)}/${page}?${asked(query)}`;
}

/** Splits a stream of records `LENGTH\nDATA`, which arrives in pieces of any size. */
export class Records {
  /** @type {Uint8Array[]} */ #pieces = [];
  #held = 0;
  /** @type {number | null} */ #wanted = null;

  /** Adds a piece. Returns the complete records. @param {Uint8Array} piece @returns {Uint8Array[]} */
  take(piece) {
    this.#pieces.push(piece);
    this.#held += piece.length;
    const records = [];
    for (;;) {
      if (this.#wanted === null) {
        const all = this.#joined();
        const end = all.indexOf(10);
        if (end < 0) return records;
        this.#wanted = Number(new TextDecoder().decode(all.subarray(0, end)));
        if (!Number.isSafeInteger(this.#wanted)) throw new Error('the event stream is invalid');
        this.#rest(all.subarray(end + 1));
      }
      if (this.#held < this.#wanted) return records;
      const all = this.#joined();
      records.push(all.subarray(0, this.#wanted));
      this.#rest(all.subarray(this.#wanted));
      this.#wanted = null;
    }
  }

  #joined() {
    if (this.#pieces.length === 1) return this.#pieces[0];
    const all = new Uint8Array(this.#held);
    let at = 0;
    for (const piece of this.#pieces) {
      all.set(piece, at);
      at += piece.length;
    }
    this.#pieces = [all];
    return all;
  }

  /** @param {Uint8Array} rest */
  #rest(rest) {
    this.#pieces = [rest];
    this.#held = rest.length;
  }
}

/** @typedef {{response: Response, reader?: ReadableStreamDefaultReader<Uint8Array>, first?: Promise<ReadableStreamReadResult<Uint8Array>>}} Early */

/**
 * Hands over the events of the master as they come, until the stream ends.
 * @param {(event: any) => void} tell @param {() => void} hears Called whenever anything comes. @param {AbortSignal} signal
 */
export async function events(tell, hears, signal) {
  // Uses the stream that `early.js` has opened, once.
  const early = /** @type {{events?: Promise<Early>}} */ (globalThis);
  const asked = early.events;
  delete early.events;
  const response = await ask('console/events', { signal }, asked?.then((early) => early.response));
  const begun = await asked;
  const reader = begun?.reader ?? /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
  signal.addEventListener('abort', () => reader.cancel());
  const records = new Records();
  const decoder = new TextDecoder();
  for (let piece = begun?.first ?? reader.read(); ; piece = reader.read()) {
    const { done, value } = await piece;
    if (done) return;
    hears();
    for (const record of records.take(value)) tell(JSON.parse(decoder.decode(record)));
  }
}
