// Tests of the console's scripts that need no browser.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import test from 'node:test';
import { commands } from './scripts/adding.js';
import { ask } from './scripts/api.js';
import { agents, apply, frameworks, link, liveTasks, nameInRole, onChange, replaceOverview, requestTasks, runningTasks, tally, tasks } from './scripts/cluster.js';
import { beganWith, describeCron, describeJob, describeService, itemKey, keyOfTask, lastRun, roleAndUser, runsOf } from './scripts/items.js';
import { findIn, joined, tellsError, timeOf } from './scripts/lines.js';
import { findProblems, summary } from './scripts/problems.js';
import { nameOf, publishedOf, volumesOf } from './scripts/reach.js';
import { hasExited } from './scripts/states.js';
import { Screen, runs } from './scripts/screen.js';
import { ago, amounts, brief, bytes, capital, dayOf, differences, hue, inOwnTerms, isolated, lasting, partOf, periodWords, plain, ranked, visible, withoutCommand } from './scripts/words.js';

/** A screen of ten columns and four rows that was written to, as text. */
function shown(text, then = () => {}) {
  const answers = [];
  const screen = new Screen(10, 4, (answer) => answers.push(answer));
  screen.write(text);
  then(screen);
  return { screen, answers, text: screen.lines.map((line) => line.map((cell) => cell.text).join('').trimEnd()).join('|') };
}

test('a terminal shows what programs write, wherever they write it', () => {
  for (const [written, text] of [
    ['one\r\ntwo', 'one|two||'],
    ['0123456789ab', '0123456789|ab||'],
    ['1\r\n2\r\n3\r\n4\r\n5', '2|3|4|5'],
    ['abc\x1b[2D*', 'a*c|||'],
    ['\x1b[3;4Hx', '||   x|'],
    ['abcdef\x1b[3G\x1b[K', 'ab|||'],
    ['abcdef\x1b[2G\x1b[2P', 'adef|||'],
    ['a\r\nb\r\nc\x1b[2;1H\x1b[L', 'a||b|c'],
    ['a\r\nb\r\nc\x1b[2;1H\x1b[M', 'a|c||'],
    ['\x1b(0qx\x1b(Bq', '─│q|||'],
    ['你好!', '你好!|||'],
    ['a\x1b[0%mb\x1bPzz\x1b\\c\x1b]0;title\x07d', 'abcd|||'],
  ]) assert.equal(shown(written).text, text, JSON.stringify(written));
});

test('a command that comes in pieces is one, and one that is none holds nothing up', () => {
  assert.equal(shown('\x1b', (screen) => screen.write('[2;2Hx')).text, '| x||');
  assert.equal(shown('\x1b\x01ab').text, 'ab|||');
  assert.deepEqual(shown('ab\x1b[6n').answers, ['\x1b[1;3R']);
});

test('a program that has the whole screen gives the shell its own back', () => {
  const { screen, text } = shown('shell\x1b[?1049h\x1b[Heditor', (one) => assert.ok(one.whole));
  assert.equal(text, 'editor|||');
  screen.write('\x1b[?1049l');
  assert.equal(screen.lines[0].map((cell) => cell.text).join('').trim(), 'shell');
});

test('what has gone off the top comes back where there is more room', () => {
  const { text } = shown('1\r\n2\r\n3\r\n4', (screen) => {
    screen.resize(10, 2);
    assert.equal(screen.past.length, 2);
    screen.resize(12, 4);
  });
  assert.equal(text, '1|2|3|4');
});

test('characters that look alike are one run, without the spaces behind them', () => {
  const { screen } = shown('a\x1b[31mbc\x1b[m');
  assert.deepEqual(runs(screen.lines[0], -1).map(({ text, look }) => [text, look.fg]), [['a', ''], ['bc', 'c1']]);
});

test('amounts and times are said with units, as people say them', () => {
  assert.deepEqual([lasting(59_000), lasting(3_660_000), lasting(90_000_000)], ['59 s', '1 h 1 min', '1 day']);
  assert.deepEqual(['PT60S', 'P1D', 'PT5400S', 'P2W', 'P1M'].map(periodWords), ['1 min', '1 day', '1 h 30 min', '14 days', 'P1M']);
  assert.equal(ago(0, 1000), 'just now');
  assert.equal(bytes(1536), '1.5 KiB');
  assert.equal(partOf('mem', 512, 2048), '512 MiB of 2 GiB');
  assert.equal(amounts({ mem: 64, cpus: 1 }), '1 CPU, 64 MiB');
});

test('text of tasks says nothing to terminals, and each name has one of eight colours', () => {
  assert.equal(plain('\x1b[31mred\x1b[0m\x07\r\nold\rnew'), 'red\nnew');
  for (let i = 0; i < 100; i++) assert.match(hue(`run etl-${i}`), /^hue[0-7]$/);
});

test('line reports an error unless it says that there is none', () => {
  // The agents have the same examples in `search.rs`.
  for (const line of ['ERROR: 0 bytes free', "KeyError: 'a'", 'error: null pointer', '2 errors, 0 exceptions']) assert.ok(tellsError(line), line);
  for (const line of ['done', '0 errors', '{"error": null, "id": 7}', 'rows=3 errors=0 time=7']) assert.ok(!tellsError(line), line);
});

test('lines of several files are in the order of their times', () => {
  const file = (...texts) => texts.map((text) => ({ text }));
  const [a, b] = [file('2026-12-23T10:00:01Z a', 'more of a', '2026-12-23T10:00:03Z a'), file('[2026-12-23 10:00:02,5+00:00] b')];
  assert.deepEqual(joined([a, b]), [a[0], a[1], b[0], a[2]]);
  assert.deepEqual(joined([file('x'), a, []]), [{ text: 'x' }, ...a], 'without times, one file follows the other');
  assert.equal(timeOf('at 2026-12-23T10:00:01Z'), null);
});

test('files of agents that cannot search are searched by the console', () => {
  const data = 'half\nöl\nerror\nc\nd\ne';
  const { from, to, lines, found, shown } = findIn(data, 100, tellsError, 1, true);
  assert.deepEqual([from, to, lines, found], [105, 120, 5, 1]);
  assert.deepEqual(shown.map(({ offset, text, found }) => [offset, text, found]), [[105, 'öl', false], [109, 'error', true], [115, 'c', false], [117, 'd', false], [119, 'e', false]]);
});

test('commands for a new machine name the masters and the files with secrets', () => {
  const [packaged, alone] = commands(['10.0.0.1:5050', '10.0.0.2:5050'], 'secret');
  assert.match(packaged, /^MESOS_MASTER=10.0.0.1:5050,10.0.0.2:5050$/m);
  assert.match(packaged, /^TEPUI_SECRET_FILE=/m);
  assert.equal(alone, 'sudo tepui agent --master=10.0.0.1:5050,10.0.0.2:5050 --secret-file=/etc/tepui/cluster.key');
  assert.equal(commands(['10.0.0.1:5050'], 'none')[1], 'sudo tepui agent --master=10.0.0.1:5050');
});

test('control characters in names are visible', () => {
  assert.equal(visible('report-\u202egnp.exe\x07'), 'report-\\u202egnp.exe\\u0007');
  assert.equal(visible('ייצוא לילי'), 'ייצוא לילי');
});

test('texts of the master get the terms of the console, but their commands and names stay', () => {
  assert.equal(withoutCommand('service /a: 0 of 1 instances are ready. `tepui services show /a` says why (role shop)'), 'service /a: 0 of 1 instances are ready');
  assert.equal(withoutCommand('Start it, or remove it with `tepui admin gone S1`'), 'Start it, or remove it with `tepui admin gone S1`');
  assert.equal(inOwnTerms("An agent with 2 cpus and 32 MB, or 2 agents: tepui agent --limit='cpus:2'"), "A machine with 2 CPUs and 32 MiB, or 2 machines: tepui agent --limit='cpus:2'");
  assert.deepEqual(['exited with 1', 'shop_db.1 waits', 'n2 is full'].map(capital), ['Exited with 1', 'shop_db.1 waits', 'n2 is full']);
});

const MIN = 60_000;
const NOW = Date.parse('2026-01-01T12:00:00Z');

/** A task of agent `a`. `ago`: when it entered its state. `ran`: how long it had run before it ended. */
function task(id, state, ago, more = {}) {
  const at = NOW - ago;
  const statuses = [{ state: 'TASK_RUNNING', at: at - (more.ran ?? 0), message: '' }, { state, at, message: more.message ?? '' }];
  return { id, key: `f/${id}`, name: 'web', framework: 'f', agent: 'a', executor: id, role: '*', state, statuses, resources: { cpus: 1 }, ports: '', since: at, user: '', labels: '', ...more };
}
const context = (more = {}) => ({ now: NOW, wait: '', ...more });
/** A problem as the master reports it. */
const reported = (code, group, kind, subject, more = {}) => ({
  code, group, kind, subject, name: subject, severity: 'problem', text: 'see the manual', framework_id: 's', since_ms: NOW, key: `${kind}/s/${subject}`, omitted: 0, ...more,
});

test('service has the state of its scheduler, and its reasons are chosen by their codes', () => {
  const of = (status, more) => {
    const { word, look, why } = describeService({ status: { ready: 0, wanted: 1, since_ms: 0, waits: [], failure: null, ...status } }, [], context(more));
    return [word, look, why];
  };
  assert.deepEqual(of({ state: 'running' }), ['running', 'good', '']);
  for (const text of ['x', 'waits for offers', 'waits for resources']) {
    const waits = (...codes) => codes.map((code) => ({ code, text }));
    assert.deepEqual(of({ state: 'down', waits: waits('resources', 'ending') }, { wait: 'needs 4 cpus' }), ['down', 'bad', `Needs 4 cpus; ${text}`]);
    const failure = { text: 'exited with 3', at_ms: NOW - 30 * MIN };
    assert.deepEqual(of({ state: 'failing', waits: waits('retry'), failure }, { problem: {} }), ['failing', 'bad', 'Exited with 3']);
  }
  const earlier = describeService({ instances: 1, tasksRunning: 1 }, [], context());
  assert.deepEqual([earlier.word, earlier.look], ['unchecked', 'warn']);
});

test('tasks belong to their item by their id', () => {
  for (const [kind, id, item] of [['service', 'shop_a.b.12', '/shop/a.b'], ['job', 'job-7-0-1', '7'], ['cron', 'ct:1797963092402:0:back.up:--all', 'back.up']]) {
    assert.equal(keyOfTask(kind, { id }), itemKey(item));
  }
});

test('job says why it waits or has failed', () => {
  const job = { id: 3, open: 1, failed: 0, state: 'QUEUED', scheduled: new Date(NOW).toISOString() };
  const of = (more, tasks = [], wait = '') => {
    const { word, why } = describeJob({ ...job, ...more }, tasks, context({ wait }));
    return [word, why];
  };
  assert.deepEqual(of({ reason: 'waits for job 2 to end' }), ['waiting', 'Waits for job 2 to end']);
  assert.deepEqual(of({ reason: 'waits' }, [], 'needs 4 cpus'), ['waiting', 'Needs 4 cpus']);
  assert.deepEqual(of({ open: 0, failed: 1, state: 'KILLED', outcome: 'skipped', reason: 'job 2 has not succeeded' }), ['cancelled', 'Job 2 has not succeeded']);
  assert.deepEqual(of({ open: 0, failed: 1, state: 'FINISHED' }, [task('job-3-0-0', 'TASK_FAILED', 0, { message: 'exited with 1' })]), ['failed', 'Exited with 1']);
  assert.deepEqual(of({ open: 0, failed: 1, state: 'KILLED', outcome: 'killed' }), ['killed', '']);
  assert.deepEqual(of({ array: '1-3', open: 0, failed: 3, state: 'FINISHED', outcome: 'killed' }), ['killed', '']);
  assert.deepEqual(of({ array: '1-3', open: 0, failed: 1, state: 'FINISHED', outcome: 'succeeded' }), ['failed', '1 of 3 runs failed']);
  assert.deepEqual(['1-12%2', '1-7:2', '1,3,5-9', null].map(runsOf), [12, 4, 7, 1]);
  assert.deepEqual(['1-12%2', '1-6:2', '1,3', null].map((array) => lastRun({ id: 7, array })), ['7_12', '7_5', '7_3', '7']);
});

test('cause of a failure is its last line of output', () => {
  const ended = (reason) => ({ ...task('job-3-0-0', 'TASK_FAILED', 0), statuses: [{ state: 'TASK_FAILED', reason, message: 'any text' }] });
  const tasks = [undefined, 'REASON_COMMAND_EXECUTOR_FAILED', 'REASON_CONTAINER_LIMITATION_MEMORY'].map(ended);
  assert.deepEqual(tasks.map(hasExited), [true, true, false]);
  const job = { id: 3, open: 0, failed: 1, state: 'FINISHED', reason: 'any text' };
  assert.deepEqual(tasks.map((one) => describeJob(job, [one], context()).cause), ['', '', 'any text']);
  assert.equal(describeJob({ ...job, lastLine: 'KeyError: tenant' }, [], context()).why, 'KeyError: tenant');
});

test('failures began with a change if there were none shortly before', () => {
  const change = NOW - 5 * MIN;
  assert.equal(beganWith([NOW - 4 * MIN, NOW], change), true);
  assert.equal(beganWith([NOW - 6 * MIN, NOW], change), false, 'it had failed before');
  assert.equal(beganWith([change + 11 * MIN], change), false, 'it ran well for a while');
  assert.equal(beganWith([], change), false);
});

test('old times are a weekday or a date', () => {
  const now = new Date(2026, 11, 23, 14, 5).getTime();
  const day = 24 * 60 * MIN;
  assert.deepEqual([0, 1, 20].map((days) => brief(now - days * day, now)), ['14:05', 'Tue', '3 Dec']);
  assert.deepEqual([0, 1, 2].map((days) => dayOf(now - days * day, now)), ['Today', 'Yesterday', 'Mon, 21 Dec']);
});

test('service with several instances over their memory is one row', () => {
  const tasks = ['w.1', 'w.2'].map((id) => task(id, 'TASK_RUNNING', MIN, { resources: { mem: 64 } }));
  const item = { kind: 'service', id: '/web', name: 'web', framework: 'f', alone: true, told: {}, tasks, standing: { word: 'running', look: 'good', why: '', at: NOW } };
  const { problems } = findProblems(world({ items: [item], measured: tasks.map((one) => ({ task: one, mem: 900 })) }));
  assert.deepEqual(problems.map(({ name, href, state }) => [name, href, state]), [['web', '#/service/web', 'over its memory']]);
  const facts = withProblems(reported('service-unstable', 'degraded', 'service', '/web', { key: 'service/f//web' }));
  const { problems: [only, ...more] } = findProblems(world({ facts, items: [item], measured: [{ task: tasks[0], mem: 900 }] }));
  assert.deepEqual([only.state, more.length], ['unstable', 0]);
});

test('scheduled job has recovered when it has succeeded after a failure', () => {
  const times = { lastError: new Date(NOW - 20 * MIN).toISOString(), lastSuccess: new Date(NOW - 10 * MIN).toISOString() };
  assert.equal(describeCron({ name: 'web', ...times }, [], context()).past, 'failed, and succeeded 10 min later');
  assert.equal(describeCron({ name: 'web', ...times }, [], context({ problem: reported('cron-failing') })).word, 'failing');
});

const withProblems = (...problems) => ({ waiting: [], problems });
/** A healthy cluster with one framework, with changes. */
function world(more = {}) {
  const framework = { id: 'f', name: 'batch', connected: true, ended: null, apiId: '' };
  return {
    now: NOW, facts: withProblems(), frameworks: [framework], tasksOf: () => [], loose: () => [], items: [], machine: (id) => `host-${id}`, room: () => '2 CPUs',
    requestsOf: () => [], measured: [], dismissed: {}, muted: new Map(), ...more,
  };
}
/** Title of the overview, and name and state of each problem. */
function overview(more) {
  const { problems } = findProblems(world(more));
  return [summary(problems, true).title, ...problems.map(({ name, state }) => `${name} ${state}`)];
}

test('problems of the master are shown by impact, also those of unknown kinds', () => {
  const of = (...problems) => overview({ facts: withProblems(...problems) });
  assert.deepEqual(of(), ['All is well']);
  assert.equal(summary([], false).title, '', 'nothing is claimed before everything was checked');
  assert.deepEqual(of(reported('agent-drained', 'note', 'machine', 'a')), ['All is well', 'a drained']);
  assert.deepEqual(of(reported('rack-too-hot', 'new', 'rack', 'r1'), reported('master-missing', 'master', 'master', 'm2')), ['1 master down', 'm2 missing', 'r1 too hot']);
  const lost = [1, 2, 3, 4, 5].map((n) => reported('agent-unreachable', 'machine', 'machine', `S${n}`, { key: `away/unreachable/S${n}`, omitted: n === 5 ? 10 : 0 }));
  assert.deepEqual(of(...lost), ['15 machines unreachable', '15 machines unreachable']);
  assert.equal(findProblems(world({ facts: withProblems(...lost) })).problems[0].key, 'away/unreachable/');
  const items = [{ kind: 'service', id: '/a', name: 'a', framework: 's', alone: true, told: {}, tasks: [], standing: { word: 'down', ready: 0, wanted: 1 } }];
  assert.deepEqual(overview({ items, facts: withProblems(reported('service-below-instances', 'down', 'service', '/a')) }), ['1 service down', 'a down, 0 of 1']);
});

test('equal failures are one row', () => {
  const job = (id, name, why, ago = MIN, cause = why) => ({ kind: 'job', id, name, framework: 's', alone: true, told: {}, tasks: [], standing: { why, cause, at: NOW - ago } });
  const failed = (items, more) => findProblems(world({ items, facts: withProblems(...items.map(({ id, standing }) => reported('job-failed', 'job', 'job', id, { since_ms: standing.at }))), ...more }));
  const rows = (items) => failed(items).problems.map(({ name, state, why, at }) => [name, state, why, NOW - at]);
  assert.deepEqual(rows([job('1', 'import', 'no space'), job('2', 'import', 'timeout', 0)]), [['import', 'failed 2 times', 'timeout', 0]]);
  const ofTeams = ['data', 'shop'].map((role, i) => ({ ...job(String(i), 'import', 'timeout'), role }));
  assert.deepEqual(failed(ofTeams).problems.map(({ role, state }) => [role, state]), [['data', 'failed'], ['shop', 'failed']]);
  const many = ['c', 'a', 'b', 'd'].map((name, i) => job(String(i), name, 'no space'));
  assert.deepEqual(rows([...many, job('9', 'z', 'killed')]), [['a and 3 more', '4 failed', 'no space', MIN], ['z', 'failed', 'killed', MIN]]);
  assert.equal(rows(['c', 'a', 'b'].map((name, i) => job(String(i), name, 'Exited with 1', MIN, ''))).length, 3, 'an exit code is no cause');
  const { problems: [all] } = failed(many);
  assert.equal(summary([all], true).title, '4 jobs failed');
  const dismissed = Object.fromEntries(all.joined.map((key) => [key, all.at]));
  const { problems } = failed([...many, job('9', 'a', 'no space', 0)], { dismissed });
  assert.deepEqual(problems.map(({ name, state }) => [name, state]), [['a', 'failed']], 'a new failure does not bring back the dismissed ones');
});

test('muted problem is listed apart until its time is over or it succeeds', () => {
  const item = (lastSuccess) => ({ kind: 'cron', id: 'c', name: 'c', framework: 's', alone: true, told: { lastSuccess }, tasks: [], standing: { word: 'failing', look: 'bad', group: 'cron', why: '', at: NOW } });
  const rows = (until, lastSuccess) => {
    const muted = new Map([['cron/s/c', { at: NOW - 10 * MIN, until }]]);
    const { problems, recovered } = findProblems(world({ items: [item(lastSuccess)], facts: withProblems(reported('cron-failing', 'cron', 'cron', 'c')), muted }));
    return [problems.length, recovered[0]?.muted];
  };
  assert.deepEqual(rows(NOW + MIN), [0, true]);
  assert.deepEqual(rows(NOW - MIN), [1, undefined]);
  assert.deepEqual(rows(null, new Date(NOW - 20 * MIN).toISOString()), [0, true]);
  assert.deepEqual(rows(null, new Date(NOW - 5 * MIN).toISOString()), [1, undefined]);
});

test('failed task of a framework is a problem until the same task succeeds', () => {
  const failed = task('t', 'TASK_FAILED', 10 * MIN);
  assert.deepEqual(overview({ loose: () => [failed] }), ['1 task failed', 'web failed']);
  assert.deepEqual(overview({ loose: () => [failed, task('u', 'TASK_FINISHED', MIN)] }), ['All is well']);
  assert.deepEqual(overview({ loose: () => [failed], frameworks: [{ id: 'f', name: 'run', ended: NOW }] }), ['All is well'], 'its command has ended');
});

test('task that uses much more memory than it has requested is a problem', () => {
  const of = (mem) => overview({ measured: [{ task: task('t', 'TASK_RUNNING', MIN, { resources: { mem: 64 } }), mem }] });
  assert.deepEqual(of(5836), ['1 task over its memory', 'web over its memory']);
  assert.deepEqual(of(100), ['All is well']);
});

test('waiting work is listed with the reasons of the master and of its framework', () => {
  const facts = { waiting: [{ framework_id: 'f', reasons: ['job 4: waits'], requests: [{ name: 'job 3' }] }] };
  const requestsOf = () => [{ id: '3', name: 'job 3', why: 'needs 4 cpus' }];
  const { waiting } = findProblems(world({ frameworks: [{ id: 'f', name: 'jobs', connected: true, ended: null, apiId: 'jobs' }], facts, requestsOf }));
  assert.deepEqual(waiting.map(({ name, href, why }) => [name, href, why]), [['job 3', '#/job/3', 'needs 4 cpus'], ['jobs', '#/framework/f', 'job 4: waits']]);
  const idle = findProblems(world({ frameworks: [{ id: 'f', name: 'spark', since: 0, connected: true, ended: null, apiId: '' }], facts: { taking_offers: [{ framework_id: 'f', roles: ['*'] }] } }));
  assert.match(idle.waiting[0].why, /accepts offers, but runs nothing.*2 CPUs/);
});

test('state of the cluster follows the events of the master', () => {
  const value = (text) => ({ value: text });
  const raw = (id, state) => ({
    name: id, task_id: value(id), framework_id: value('f'), agent_id: value('a'), state,
    resources: [{ name: 'cpus', scalar: { value: 2 } }], statuses: [{ task_id: value(id), state, timestamp: 100 }],
  });
  const update = (id, state, timestamp) => apply({ type: 'TASK_UPDATED', task_updated: { framework_id: value('f'), state, status: { task_id: value(id), state, timestamp } } });
  const info = { id: value('f'), name: 'batch', roles: ['*'] };
  let changes = 0;
  onChange(() => (changes += 1));
  apply({ type: 'SUBSCRIBED', subscribed: { get_state: {
    get_tasks: { tasks: [raw('web', 'TASK_RUNNING')], completed_tasks: [raw('old', 'TASK_FINISHED')] },
    get_frameworks: { frameworks: [{ framework_info: info, active: true, connected: true }] },
    get_agents: { agents: [{ agent_info: { id: value('a'), hostname: 'host' }, total_resources: [{ name: 'cpus', scalar: { value: 8 } }] }] },
  } } });
  assert.deepEqual([link.up, agents.size, frameworks.get('f').name], [true, 1, 'batch']);
  assert.deepEqual([tally().used, tally().total], [{ cpus: 2 }, { cpus: 8 }]);
  apply({ type: 'TASK_ADDED', task_added: { task: raw('more', 'TASK_RUNNING') } });
  assert.deepEqual(tally().used, { cpus: 4 });
  update('web', 'TASK_FAILED', 200);
  update('unknown', 'TASK_FAILED', 200);
  assert.deepEqual([tasks.get('f/web').state, tasks.get('f/web').since, tally().used], ['TASK_FAILED', 200_000, { cpus: 2 }]);
  apply({ type: 'FRAMEWORK_REMOVED', framework_removed: { framework_info: info } });
  assert.equal(frameworks.get('f').connected, false);
  apply({ type: 'AGENT_REMOVED', agent_removed: { agent_id: value('a') } });
  assert.deepEqual(tally().total, {});
  const before = changes;
  apply({ type: 'HEARTBEAT' });
  assert.equal(changes, before, 'unknown events change nothing');
});

test('sums over a large cluster replace its tasks, except for those of small frameworks', () => {
  const id = (value) => ({ value });
  const task = (framework, name) => ({ name, task_id: id(name), framework_id: id(framework), agent_id: id('a'), state: 'TASK_RUNNING', resources: [{ name: 'cpus', scalar: { value: 1 } }] });
  const framework = (name) => ({ framework_info: { id: id(name), name }, active: true, connected: true });
  const totals = {
    machines: 90_000, resources: { cpus: 9e6 }, roles: { '*': { cpus: 7e6 }, etl: { cpus: 1 } },
    frameworks: { large: { whole: false, states: { TASK_RUNNING: 2_000_000, TASK_KILLING: 5, TASK_FAILED: 1 }, used: { cpus: 7e6 } }, small: { whole: true, states: { TASK_RUNNING: 1 }, used: { cpus: 1 } } },
  };
  const overview = { get_state: { get_tasks: { tasks: [task('large', 'l'), task('small', 's')] }, get_frameworks: { frameworks: ['large', 'small'].map(framework) }, get_agents: {} }, totals };
  apply({ type: 'SUBSCRIBED', subscribed: overview });
  for (const name of ['large', 'small']) apply({ type: 'TASK_ADDED', task_added: { task: task(name, 'new') } });
  assert.deepEqual([...tasks.keys()], ['large/l', 'small/s', 'small/new']);
  assert.deepEqual([runningTasks(), liveTasks('large'), liveTasks('small')], [2_000_001, 2_000_005, 2]);
  const { total, used, byRole, byFramework } = tally();
  assert.deepEqual([total, used, byRole.get('etl'), byFramework.get('large').used], [{ cpus: 9e6 }, { cpus: 7e6 + 1 }, { cpus: 1 }, { cpus: 7e6 }]);
  apply({ type: 'TASK_UPDATED', task_updated: { framework_id: id('small'), state: 'TASK_FAILED', status: { task_id: id('s'), state: 'TASK_FAILED', timestamp: 9 } } });
  replaceOverview(overview);
  assert.equal(tasks.get('small/s').state, 'TASK_FAILED', 'an answer from before the event does not replace it');
  apply({ type: 'SUBSCRIBED', subscribed: { get_state: { get_tasks: { tasks: [task('large', 'l')] }, get_frameworks: {}, get_agents: {} } } });
  assert.equal(runningTasks(), 1);
});

test('machine of a large cluster keeps its tasks when it reconnects, and slow requests for them are not repeated', async (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: NOW });
  const machine = (tasks) => ({ agent_info: { id: { value: 'm' }, hostname: 'm' }, tasks });
  const totals = { machines: 90_000, resources: {}, roles: {}, frameworks: {} };
  apply({ type: 'SUBSCRIBED', subscribed: { get_state: { get_tasks: {}, get_frameworks: {}, get_agents: { agents: [machine(7)] } }, totals } });
  const reconnect = () => apply({ type: 'AGENT_ADDED', agent_added: { agent: machine() } });
  reconnect();
  assert.equal(agents.get('m').tasks, 7);
  const answers = [];
  Object.assign(globalThis, { sessionStorage: { getItem: () => null }, location: { protocol: 'http:' }, fetch: () => new Promise((resolve) => answers.push(resolve)) });
  const requestsAfter = (ms) => {
    t.mock.timers.tick(ms);
    requestTasks('agent', 'm');
    return answers.length;
  };
  assert.deepEqual([requestsAfter(0), requestsAfter(60_000)], [1, 1]);
  answers[0]({ ok: true, json: async () => ({ tasks: [], agents: [machine(8)] }) });
  await requestTasks('agent', 'm').done;
  assert.equal(agents.get('m').tasks, 8);
  assert.deepEqual([requestsAfter(9_000), requestsAfter(1_000)], [1, 2]);
  reconnect();
  assert.equal(requestsAfter(0), 3);
  apply({ type: 'SUBSCRIBED', subscribed: { get_state: { get_tasks: {}, get_frameworks: {}, get_agents: {} } } });
});

test('direction of a name does not affect the sentence around it', () => {
  assert.deepEqual(['web', 'in\u202evoice'].map(isolated), ['web', '\u2068in\u202evoice\u2069']);
});

test('search lists services and jobs before tasks', () => {
  const hit = (order, name, id = '') => ({ order, name, id, what: '', href: '' });
  const ended = Array.from({ length: 20 }, (_, i) => hit(3, 'checkout.web', `web_checkout.${i}`));
  const found = ranked('checkout', [...ended, hit(2, 'checkout.web'), hit(0, 'web/checkout')]);
  assert.deepEqual(found.slice(0, 3).map(({ order }) => order), [0, 2, 3]);
  assert.equal(ranked('web_checkout.7', ended)[0].id, 'web_checkout.7');
});

test('versions of a service are compared by field', () => {
  assert.deepEqual(differences({ cmd: 'a', cpus: 1, version: '1' }, { cmd: 'b', cpus: 1, env: { A: '1' }, version: '2' }),
    [{ name: 'cmd', before: 'a', after: 'b' }, { name: 'env A', before: 'none', after: '1' }]);
});

/** Contrast ratio of two colors, as defined by WCAG 2. */
function contrast(...colours) {
  const [dark, light] = colours.map((colour) => {
    const hex = colour.length === 4 ? colour.replace(/[^#]/g, '$&$&') : colour;
    const [r, g, b] = [1, 3, 5].map((at) => parseInt(hex.slice(at, at + 2), 16) / 255).map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  }).sort((a, b) => a - b);
  return (light + 0.05) / (dark + 0.05);
}

test('colors of both themes have the contrast of WCAG AA', () => {
  const themes = fs.readFileSync(new URL('scripts/style.css', import.meta.url), 'utf8').split(':root {').slice(1, 3).map((text) => Object.fromEntries([...text.split('}')[0].matchAll(/--([\w-]+): (#\w+)/g)].map(([, name, value]) => [name, value])));
  assert.equal(themes.length, 2);
  for (const theme of themes) {
    const check = (names, grounds, least) => {
      for (const name of names) for (const ground of grounds) assert.ok(contrast(theme[name], theme[ground]) >= least, `${name} ${theme[name]} on ${ground} ${theme[ground]}`);
    };
    check(['ink', 'quiet', 'accent', 'good', 'bad', 'warn', 'busy'], ['ground', 'card', 'track'], 4.5);
    check(['ink'], ['bad-ground'], 4.5);
    check(['edge'], ['ground', 'card'], 3); // borders of controls
    check(['done', 'good', 'bad', 'warn', 'busy'], ['ground', 'card', 'track'], 3); // bars and dots
  }
});

test('machines are as full for a member as the master says, including hidden tasks', () => {
  const machine = { agent_info: { id: { value: 'm' }, hostname: 'm' }, total_resources: [{ name: 'cpus', scalar: { value: 4 } }] };
  apply({ type: 'SUBSCRIBED', subscribed: { get_state: { get_tasks: {}, get_frameworks: {}, get_agents: { agents: [machine] } } } });
  apply({ type: 'FACTS', facts: { missing_agents: [], used: { total: { cpus: 3.5 }, agents: { m: { cpus: 3.5 } } } } });
  assert.deepEqual([tally().used, tally().byAgent.get('m').used], [{ cpus: 3.5 }, { cpus: 3.5 }]);
});

test('a service shows its addresses and volumes', () => {
  const published = (number, protocol, state) => ({ port: { number, protocol }, machines: [{ hostname: 'n1', state: { Closed: 'in use' } }, { hostname: 'n2', state }] });
  assert.deepEqual(publishedOf({ published: [published(8000, 'tcp', 'Open'), published(5432, 'tcp', 'Open'), published(53, 'udp', null)] }),
    [{ text: 'n2:8000', url: 'http://n2:8000/' }, { text: 'n2:5432', url: undefined }, { text: '53/udp, closed' }]);
  const volumes = [{ containerPath: '/a', external: { name: 'shop_a' } }, { containerPath: 'b', persistent: {} }, { containerPath: '/b', hostPath: 'b' }, { containerPath: '/c', hostPath: '/c' }];
  assert.deepEqual(volumesOf({ container: { volumes } }), [{ name: 'shop_a', path: '/a' }, { name: '', path: '/b' }]);
  assert.equal(nameOf('/shop/db'), 'db.shop.tepui');
});

/**
 * Provides the parts of a browser that requests need, for a user who is signed in. Returns the names of the events of the page.
 * @param {import('node:test').TestContext} context @param {(path: string) => Response} answer
 */
function browser(context, answer) {
  const events = [];
  const parts = { sessionStorage: { getItem: () => 'Bearer token' }, location: { protocol: 'http:' }, dispatchEvent: ({ type }) => events.push(type), addEventListener: () => {} };
  Object.assign(globalThis, parts);
  context.after(() => Object.keys(parts).forEach((name) => delete globalThis[name]));
  context.mock.method(globalThis, 'fetch', async (path) => answer(path));
  return events;
}

test('only a refusal by the leader signs the user out', async (context) => {
  let statuses = [];
  const events = browser(context, () => new Response('', { status: statuses.shift() }));
  // The answers to the request, to that for the image of the leader, and to the repeated request.
  for (const [answers, status, told] of [
    [[401, 404], 503, []], // starting
    [[401, 503], 503, []], // no leader
    [[401, 307], 503, []], // another master leads
    [[401, 200, 200], 200, []], // elected in between
    [[401, 200, 401], 401, ['signin']],
  ]) {
    statuses = [...answers];
    assert.deepEqual([(await ask('console/events').catch((error) => error)).status, events.splice(0)], [status, told], String(answers));
  }
});

test('a job has its own role, and runs as another user than its submitter', () => {
  const roles = ['*', 'data', 'shop'];
  assert.deepEqual(roleAndUser('job', { user: 'alice', role: 'shop', runAsUser: 'www' }, [], roles), { role: 'shop', user: 'www' });
  assert.deepEqual(roleAndUser('job', { user: 'alice' }, [{ role: 'shop', user: 'www' }], roles), { role: 'shop', user: 'www' });
  assert.deepEqual(roleAndUser('job', { user: 'alice', role: '*', runAsUser: null }, [], roles), { role: '*', user: '' });
  assert.deepEqual(roleAndUser('cron', { runAsUser: 'www' }, [], ['shop']), { role: 'shop', user: 'www' });
  assert.deepEqual(roleAndUser('service', { user: 'www', role: 'shop' }, [], ['shop']), { role: 'shop', user: 'www' });
});

test('buttons follow the grants, and dialogs name the role', async (context) => {
  const grants = [{ role: 'shop', level: 'run', users: ['www'] }, { role: 'data', level: 'view', users: ['www'] }, { role: 'ads', level: 'manage', users: ['www'] }];
  browser(context, () => Response.json({ who: 'alice', everything: false, operator: false, grants }));
  const { mayChange, mayEnter, mayKill, mayTearDown, signedIn } = await import('./scripts/rights.js');
  const framework = (id, roles, user, principal) => ({ framework_info: { id: { value: id }, name: id, roles, user, principal }, connected: true });
  const all = [framework('queue', ['*', 'ads', 'shop'], 'root'), framework('own', ['shop'], 'db', 'alice'), framework('ads', ['ads'], 'root')];
  apply({ type: 'SUBSCRIBED', subscribed: { get_state: { get_tasks: {}, get_frameworks: { frameworks: all }, get_agents: {} } } });
  while (!signedIn()) await new Promise(setImmediate);
  for (const [id, user, role, expected] of [
    ['queue', 'www', 'shop', [true, true, true]],
    ['queue', 'www', 'shop/web', [true, true, true]],
    ['queue', 'db', 'shop', [false, false, false]],
    ['queue', '', 'shop', [false, false, false]],
    ['queue', 'www', 'data', [false, false, false]],
    ['queue', 'www', '*', [false, false, false]],
    ['queue', 'db', 'ads', [true, true, false]],
    ['own', '', 'shop', [false, true, false]],
  ]) assert.deepEqual([mayChange, mayKill, mayEnter].map((may) => may(id, user, role)), expected, `${id} ${user} ${role}`);
  assert.deepEqual(['queue', 'own', 'ads'].map(mayTearDown), [false, true, true]);
  assert.deepEqual([nameInRole('db', 'shop'), nameInRole('db', '*')], ['db in role shop', 'db']);
});
