// A mock master with more machines and tasks than a test could start. It sends the same events as a real one, also
// of changes.
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';

const TYPES = { '.js': 'text/javascript', '.css': 'text/css', '.svg': 'image/svg+xml', '.html': 'text/html' };

const record = (event) => {
  const text = Buffer.from(JSON.stringify(event));
  return Buffer.concat([Buffer.from(`${text.length}\n`), text]);
};
const value = (text) => ({ value: text });
const scalar = (name, amount) => ({ name, type: 'SCALAR', scalar: { value: amount }, allocation_info: { role: '*' } });

/** Number of tasks from which on the master sends only a part of them. */
const LARGE = 1_000_000;

/** Serves the files of the console from a directory. Returns the address. */
export async function pretend(files, agents, tasks) {
  const now = Date.now();
  const framework = (i) => value(`crowd-${i % 10}`);
  const taskOf = (i, healthy) => ({
    name: `web-${i % 200}`, task_id: value(`web.${i}`), framework_id: framework(i), agent_id: value(`S${i % agents}`), state: 'TASK_RUNNING',
    resources: [scalar('cpus', 1 + (i % 5)), scalar('mem', 512)], statuses: [{ task_id: value(`web.${i}`), state: 'TASK_RUNNING', timestamp: now / 1000 - (i % 9999), healthy }],
  });
  const agentOf = (i) => ({
    agent_info: { hostname: `rack${Math.floor(i / 40)}-${i % 40}`, id: value(`S${i}`) }, active: true, pid: `slave(1)@10.${i >> 16}.${(i >> 8) & 255}.${i & 255}:5051`,
    registered_time: { nanoseconds: now * 1e6 }, total_resources: [scalar('cpus', 64), scalar('mem', 65536)], allocated_resources: [scalar('cpus', 60)], tasks: tasks / agents,
  });
  const list = (length, of) => Array.from({ length }, (_, i) => of(i));
  const frameworks = list(10, (i) => ({ framework_info: { name: `shop ${i}`, id: framework(i), roles: ['*'] }, active: true, connected: true, registered_time: { nanoseconds: now * 1e6 } }));
  const isLarge = tasks >= LARGE;
  const overview = {
    get_state: {
      get_tasks: { tasks: isLarge ? [taskOf(13, false)] : list(tasks, (i) => taskOf(i)) },
      get_frameworks: { frameworks },
      get_agents: { agents: isLarge ? [agentOf(13)] : list(agents, agentOf) },
    },
    totals: isLarge ? {
      machines: agents, resources: { cpus: 64 * agents, mem: 65536 * agents }, roles: { '*': { cpus: 60 * agents } },
      frameworks: Object.fromEntries(list(10, (i) => [`crowd-${i}`, { whole: false, states: { TASK_RUNNING: tasks / 10 }, used: { cpus: 6 * agents } }])),
    } : undefined,
  };
  /** Answers requests for parts of a large cluster. */
  const parts = {
    '/console/overview': () => overview,
    '/console/machines': () => ({ found: agents, agents: list(200, agentOf) }),
    '/console/tasks': (query) => {
      const [, id] = /^web\.(\d+)$/.exec(query.get('text') ?? '') ?? [];
      const [first, step] = query.has('agent') ? [Number(query.get('agent').slice(1)), agents] : [Number(query.get('framework')?.slice(6)), 10];
      const found = id ? [Number(id)] : list(Math.min(2000, tasks / step), (i) => first + i * step);
      return { found: id ? 1 : tasks / step, tasks: found.map((i) => taskOf(i)), agents: found.map((i) => agentOf(i % agents)) };
    },
  };
  const facts = { cluster: 'crowd', master: { id: 'm', hostname: 'm', address: '10.0.0.1:5050', version: '0' }, masters: [], started_ms: now, missing_agents: [], agents_aside: [], taking_offers: [], waiting: [], problems: [], offers: [], read_only: false };
  const begin = Buffer.concat([record({ type: 'SUBSCRIBED', subscribed: overview }), record({ type: 'FACTS', facts })]);
  const server = http.createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url, 'http://localhost');
    const file = path.join(files, pathname === '/' ? 'index.html' : path.basename(pathname));
    if (pathname === '/console/events') {
      response.write(begin);
      let news = 0;
      const telling = setInterval(() => {
        for (let i = 0; i < 100; i++) {
          news += 1;
          const at = (news * 7919) % tasks;
          const status = { task_id: value(`web.${at}`), state: 'TASK_RUNNING', timestamp: Date.now() / 1000, message: `news ${news}` };
          response.write(record({ type: 'TASK_UPDATED', task_updated: { framework_id: framework(at), state: 'TASK_RUNNING', status } }));
        }
      }, 100);
      response.on('close', () => clearInterval(telling));
    } else if (fs.existsSync(file)) {
      response.writeHead(200, { 'Content-Type': TYPES[path.extname(file)] });
      response.end(fs.readFileSync(file));
    } else {
      response.writeHead(200, { 'Content-Type': 'application/json' });
      const part = parts[pathname]?.(searchParams) ?? (pathname === '/console/ended' ? { tasks: [] } : []);
      response.end(JSON.stringify(part));
    }
  });
  await new Promise((listening) => server.listen(0, '127.0.0.1', listening));
  return `127.0.0.1:${server.address().port}`;
}
