// @ts-check
/** @file The page of the chat. `?room=…&name=…` chooses the room and the name. */

/**
 * @typedef {{name: string, text: string}} Line
 * @typedef {{Said?: Line, Online?: string, Offline?: string}} RoomEvent
 * @typedef {{type: 'snapshot', value: string[], position: string, is_resumed: boolean}
 *   | {type: 'event', value: RoomEvent, position: string | null}} Update
 */

const query = new URLSearchParams(location.search);
const name = query.get('name') ?? `guest-${Math.floor(Math.random() * 1000)}`;
const room = `rooms/${encodeURIComponent(query.get('room') ?? 'lobby')}`;
const element = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

/** @type {Set<string>} */
let online = new Set();
/** Positions of the lines on the page. The history and the stream overlap. @type {Set<string | null>} */
const shown = new Set();

/** @param {string | null} position @param {RoomEvent} event */
function showLine(position, { Said }) {
  if (!Said || shown.has(position)) return;
  shown.add(position);
  const item = document.createElement('li');
  item.append(Object.assign(document.createElement('bdi'), { textContent: Said.name }), `: ${Said.text}`);
  element('lines').append(item);
  item.scrollIntoView({ block: 'nearest' });
}

/**
 * Repeats a request until a host has answered it completely. Returns the body, or shows the error and returns null.
 * @param {string} path @param {RequestInit} [options] @returns {Promise<string | null>}
 */
async function request(path, options) {
  for (;;) {
    const response = await fetch(path, options).catch(() => null);
    const body = (await response?.text().catch(() => null)) ?? null;
    if (response && body !== null && ![502, 503, 504].includes(response.status)) {
      if (response.ok) return body;
      const isJson = response.headers.get('Content-Type')?.includes('json');
      element('status').textContent = isJson ? JSON.parse(body).error : `HTTP ${response.status}`;
      return null;
    }
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
}

/** @param {Update} update */
async function apply(update) {
  if (update.type === 'event') {
    if (update.value.Online !== undefined) online.add(update.value.Online);
    if (update.value.Offline !== undefined) online.delete(update.value.Offline);
    showLine(update.position, update.value);
  } else {
    online = new Set(update.value);
    if (!update.is_resumed) {
      /** @type {[string, RoomEvent][]} */
      const history = JSON.parse((await request(`${room}/lines`)) ?? '[]');
      shown.clear();
      element('lines').replaceChildren();
      history.forEach(([position, event]) => showLine(position, event));
    }
  }
  element('online').textContent = [...online].sort().join(', ');
}

/** Updates and sent lines each wait for the earlier ones. */
let [applied, sent] = [Promise.resolve(), Promise.resolve()];

/** @param {string} position Id of the last event that the page has received, or empty. */
function connect(position) {
  const source = new EventSource(`${room}/live/${encodeURIComponent(name)}?last_event_id=${encodeURIComponent(position)}`);
  source.onopen = () => { element('status').textContent = ''; };
  source.onmessage = ({ data, lastEventId }) => {
    position = lastEventId || position;
    applied = applied.then(() => apply(JSON.parse(data)));
  };
  source.onerror = () => {
    element('status').textContent = 'Connecting…';
    // The browser reconnects by itself, unless a proxy has answered with an error.
    if (source.readyState === EventSource.CLOSED) setTimeout(() => connect(position), 1000);
  };
}

element('say').onsubmit = (event) => {
  event.preventDefault();
  const body = JSON.stringify({ name, text: element('text').value });
  const id = crypto.getRandomValues(new Uint32Array(4)).join('-');
  element('text').value = '';
  sent = sent.then(async () => {
    await request(`${room}/lines/${id}`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body });
  });
};
connect('');
