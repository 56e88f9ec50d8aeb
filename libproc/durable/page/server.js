// @ts-check
/** @file Requests to the server of this page: the master, or a program that runs without a cluster. */
import { failure, show } from './elements.js';

/**
 * @typedef {{ready: number, wanted: number}} Instances
 * @typedef {{address: string, hostname: string, task_id?: string}} Host
 * @typedef {{health: string, reasons: string[], framework_id: string, group: string, hosts: Instances | null,
 *   replicas: Instances, has_database?: boolean}} Summary
 * @typedef {{name: string, role?: string, summary?: Summary | null, hosts: Host[], may_read: boolean,
 *   may_change: boolean, refusal?: string | null, report?: {health: string, reasons: string[]}}} Program
 *   Without a cluster, `role` is missing, and `report` has the health.
 *   `summary` is null while the scheduler of the program does not report it.
 * @typedef {{name: string, message: string, is_public?: boolean, is_read?: boolean, is_subscription?: boolean,
 *   arguments?: import('./format.js').Argument[] | null}} Method
 * @typedef {Record<string, {single: string | null, methods: Method[]}>} Kinds
 * @typedef {{program: () => Program, query: URLSearchParams, signal: AbortSignal}} Visit
 *   `signal` is aborted when the user leaves the view.
 */

/** True if a master serves the page. A proxy may have added a prefix to the path. */
export const IS_DEPLOYED = !location.pathname.endsWith('/_tepui/');
/** Name of the stored credentials. Deployed programs share those of the console, and others have one token each. */
const CREDENTIALS = `tepui.authorization${IS_DEPLOYED ? '' : location.pathname}`;
/** Address of the console, relative to the page of a deployed program. */
export const CONSOLE = '../../../';

/** Characters that no token has are replaced, because a header cannot contain all of them. @param {string} token */
export const signIn = (token) =>
  sessionStorage.setItem(CREDENTIALS, `Bearer ${token.trim().replace(/^(Authorization: *)?Bearer +/i, '').replace(/[^!-~]/g, '?')}`);
export const hasCredentials = () => sessionStorage.getItem(CREDENTIALS) !== null;

/** A response with an error status. */
export class Refused extends Error {
  /** @param {Response} response @param {string} text */
  constructor({ status, headers }, text) {
    const type = headers.get('Content-Type') ?? '';
    const json = type.includes('json') ? JSON.parse(text) : {};
    // Only proxies send errors as HTML.
    const ofProxy = `The proxy ${status >= 502 ? 'has no answer from the server' : 'has refused the request'} (HTTP ${status}).`;
    super(json.error ?? json.message ?? (type.includes('html') ? ofProxy : text.trim() || `HTTP ${status}`));
    this.status = status;
    this.challenge = headers.get('WWW-Authenticate') ?? '';
  }
}

/**
 * Sends a request, and returns the text of its response.
 * @param {string} path @param {Record<string, string>} [query] @param {string} [method] @param {string} [body] JSON.
 */
export async function send(path, query, method = 'GET', body = undefined) {
  const headers = new Headers(body ? { 'Content-Type': 'application/json' } : {});
  if (hasCredentials()) headers.set('Authorization', sessionStorage.getItem(CREDENTIALS) ?? '');
  // With TLS, the browser sends its client certificate. Otherwise it must not open its own login dialog.
  const credentials = location.protocol === 'https:' ? 'same-origin' : 'omit';
  const url = query ? `${path}?${new URLSearchParams(query)}` : path;
  const response = await fetch(url, { method, headers, body, credentials, cache: 'no-store' }).catch(() => {
    throw new Error(`The server does not answer.${method === 'GET' ? '' : ' It may have carried out the request.'}`);
  });
  const text = await response.text();
  if (!response.ok) throw new Refused(response, text);
  return text;
}

/** @param {string} path @param {Record<string, string>} [query] @returns {Promise<any>} */
export const read = async (path, query) => JSON.parse(await send(path, query));

/** @param {Host} host @param {string} page */
export const ofHost = ({ address }, page) => `hosts/${encodeURIComponent(address)}/${page}`;

/**
 * Keeps an element up to date until the user leaves the view. An error replaces its content, so that nothing outdated
 * looks current. Returns a function that updates it at once.
 * @param {Element} element @param {AbortSignal} signal @param {number} pauseMs
 * @param {() => Promise<import('./elements.js').Content>} draw
 */
export function follow(element, signal, pauseMs, draw) {
  let [timer, latest] = [0, 0];
  const update = async () => {
    clearTimeout(timer);
    if (signal.aborted) return;
    const own = ++latest;
    const content = await draw().catch(failure);
    if (own !== latest || signal.aborted) return;
    show(element, content);
    timer = setTimeout(update, document.hidden ? 10 * pauseMs : pauseMs);
  };
  update();
  return update;
}
