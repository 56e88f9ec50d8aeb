// @ts-check
/** @file The page of the agent. `?key=…` chooses the conversation. */

/**
 * @typedef {{lines: string[] | null, draft: string[], tool: string | null}} Conversation
 * @typedef {{Line?: string, Draft?: {offset: number, words: string[]}, Tool?: string | null}} AgentEvent
 * @typedef {{type: 'snapshot', value: Conversation} | {type: 'event', value: AgentEvent}} Update
 */

const agent = `agent/${encodeURIComponent(new URLSearchParams(location.search).get('key') ?? 'demo')}`;
const element = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (document.getElementById(id));
const item = (/** @type {string} */ textContent) => Object.assign(document.createElement('li'), { textContent });

/** @type {string[]} */
let draft = [];

/** @param {string | null} input */
const showTool = (input) => Object.assign(element('approve'), { hidden: input === null, textContent: `Run the tool with: ${input}` });

new EventSource(`${agent}/follow`).onmessage = ({ data }) => {
  /** @type {Update} */
  const { type, value } = JSON.parse(data);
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
};

/** Calls a method, and shows its error. The stream shows everything else. @param {string} method @param {object} [body] */
async function call(method, body = {}) {
  element('status').textContent = '';
  const response = await fetch(`${agent}/${method}`, { method: 'POST', body: JSON.stringify(body) }).catch(() => null);
  if (!response?.ok) element('status').textContent = response ? (await response.json()).error : 'The connection was lost.';
}

element('ask').onsubmit = (event) => {
  event.preventDefault();
  call('ask', { prompt: element('prompt').value });
  element('prompt').value = '';
};
element('approve').onclick = () => call('approve');
element('cancel').onclick = () => call('cancel');
