// Asks the agent a question, approves its tool, and prints the answer. While the example runs:
//
//     cargo run -p durable --example agent -- --openapi > openapi.json
//     npm install && npm run build
//     node built/main.js http://localhost:8000 count these three words
import { client } from './client/client.gen.js';
import { agentApprove, agentAsk, agentFollow } from './client/index.js';
import { retrying } from './retrying.js';

const [baseUrl = 'http://localhost:8000', ...words] = process.argv.slice(2);
client.setConfig({ baseUrl, auth: process.env.TEPUI_TOKEN, ...retrying() });
const path = { key: 'demo' };

/** Runs until the signal is aborted. Leaving the loop in another way would keep the connection open. */
async function approveTools(signal: AbortSignal): Promise<void> {
  const { stream } = await agentFollow({ path, signal });
  for await (const { value } of stream) {
    // A tool that waits is in the snapshot or in an event, depending on when the subscription has connected.
    const tool = 'tool' in value ? value.tool : 'Tool' in value ? value.Tool : null;
    if (tool === null) continue;
    console.log(`Running the tool with: ${tool}`);
    await agentApprove({ path });
  }
}

const answered = new AbortController();
const [{ data, error }] = await Promise.all([
  agentAsk({ path, body: { prompt: words.join(' ') || 'hello' } }).finally(() => answered.abort()),
  approveTools(answered.signal),
]);
if (error) {
  console.error(error.details === 'Busy' ? 'The agent is busy: try again later.' : error.error);
  process.exitCode = 1;
} else {
  console.log(data);
}
