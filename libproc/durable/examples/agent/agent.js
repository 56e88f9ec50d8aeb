// @ts-check
/** @file The page of the agent. `?key=…` chooses the conversation. */

/**
 * @typedef {{lines: string[] | null, draft: string[], tool: string | null}} Conversation
 * @typedef {{Line?: string, Draft?: {offset: number, words: string[]}, Tool?: string | null}} AgentEvent
 * @typedef {{type: 'snapshot', value: Conversation} | {type: 'event', value: AgentEvent}} Update
 */

const key = encodeURIComponent(new URLSearchParams(location.search).get('key') ?? 'demo');
const element = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (document.getElementById(id));
const item = (/** @type {string} */ textContent) => Object.assign(document.createElement('li'), { textContent });

/** @type {string[]} */
let draft = [];

/** @param {string | null} input */
const showTool = (input) => Object.assign(element('approve'), { hidden: input === null, textContent: `Run the tool with: ${input}` });

/** @param {Update} update */
function apply({ type, value }) {
  if (type === 'snapshot') {
    if (value.lines) element('lines').replaceChildren(...value.lines.map(item));
    draft = value.draft;
    showTool(value.tool);
  } else {
    if (value.Line !== undefined) element('lines').append(item(value.Line));
    if (value.Draft) draft = [...draft.slice(0, value.Draft.offset), ...value.Draft.words];
    if (value.Tool !== undefined) showTool(value.Tool);
  }
  element('draft').textContent = draft.join('');
}

/** @param {string} position Id of the last event that the page has received, or empty. */
function connect(position) {
  const source = new EventSource(`agent/${key}/follow?last_event_id=${encodeURIComponent(position)}`);
  source.onopen = () => { element('connection').textContent = ''; };
  source.onmessage = ({ data, lastEventId }) => {
    position = lastEventId || position;
    apply(JSON.parse(data));
  };
  source.onerror = () => {
    element('connection').textContent = 'Connecting…';
    // The browser reconnects by itself, unless a proxy has answered with an error.
    if (source.readyState === EventSource.CLOSED) setTimeout(() => connect(position), 1000);
  };
}

/**
 * Repeats a call until it has a result, and shows its error. The stream shows everything else.
 * @param {string} method @param {object} [body]
 */
async function call(method, body = {}) {
  element('status').textContent = '';
  const headers = {
    'Idempotency-Key': crypto.getRandomValues(new Uint32Array(4)).join('-'),
    // An open promise answers with 202 after five seconds, which frees one of the browser's six connections.
    Prefer: 'wait=5',
    // The host refuses the call if a proxy has changed the key in the path.
    'Tepui-Key': key,
  };
  for (;;) {
    const response = await fetch(`agent/${key}/${method}`, { method: 'POST', headers, body: JSON.stringify(body) }).catch(() => null);
    const reply = await response?.json().catch(() => null);
    if (!response || [502, 503, 504].includes(response.status)) {
      await new Promise((resolve) => setTimeout(resolve, 500));
    } else if (response.status !== 202) {
      if (!response.ok) element('status').textContent = reply?.error ?? `HTTP ${response.status}`;
      return;
    }
  }
}

element('ask').onsubmit = (event) => {
  event.preventDefault();
  call('ask', { prompt: element('prompt').value });
  element('prompt').value = '';
};
element('approve').onclick = () => call('approve');
element('cancel').onclick = () => call('cancel');
connect('');
