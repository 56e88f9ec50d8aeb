// @ts-check
/** @file The deployed versions of the program, and the rollback to one of them. The scheduler of services keeps them. */
import { confirm, h, quiet, table } from './elements.js';
import { reasons } from './overview.js';
import { CONSOLE, follow, read, send } from './server.js';

/**
 * @typedef {{version: string, instances: number, cpus: number, mem: number, env?: Record<string, unknown>,
 *   fetch?: {uri: string, destPath?: string}[]}} Definition The hosts, as the scheduler describes an app.
 */

const PAUSE_MS = 3000;
/** Maximum number of versions that are shown. */
const VERSIONS = 10;
/** Definitions by their version, which never change. @type {Map<string, Definition>} */
const definitions = new Map();

/** Returns the beginning of the digest of the executable. @param {Definition} definition @param {string} name */
const executable = ({ fetch = [] }, name) => /[0-9a-f]{12}/.exec(fetch.find(({ destPath }) => destPath === name)?.uri ?? '')?.[0];

/** Lists what differs between two definitions. @param {Definition} from @param {Definition} to @param {string} name */
function changes(from, to, name) {
  const variables = Object.keys({ ...from.env, ...to.env })
    .filter((variable) => JSON.stringify(from.env?.[variable]) !== JSON.stringify(to.env?.[variable]));
  return [
    executable(from, name) !== executable(to, name) && 'another executable',
    from.instances !== to.instances && `${from.instances} → ${to.instances} hosts`,
    from.cpus !== to.cpus && `${from.cpus} → ${to.cpus} CPUs`,
    from.mem !== to.mem && `${from.mem} → ${to.mem} MB`,
    variables.length > 0 && `variables ${variables.join(', ')}`,
  ].filter(Boolean).join(', ') || 'a restart, or other settings';
}

/** @param {import('./server.js').Program} program @param {() => void} done */
async function list(program, done) {
  const { name, summary, may_change } = program;
  if (!summary) return reasons(program);
  const app = `${CONSOLE}schedulers/${encodeURIComponent(summary.framework_id)}/v2/apps${summary.group}/hosts`;
  /** @type {[{app: Definition & {deployments: unknown[]}}, {versions: string[]}]} */
  const [{ app: current }, { versions }] = await Promise.all([read(app), read(`${app}/versions`)]);
  /** @type {Definition[]} */
  const all = await Promise.all(versions.slice(0, VERSIONS + 1).map(async (version) => {
    if (!definitions.has(version)) definitions.set(version, await read(`${app}/versions/${encodeURIComponent(version)}`));
    return /** @type {Definition} */ (definitions.get(version));
  }));
  const time = (/** @type {Definition} */ { version }) => new Date(version).toLocaleString('sv');
  const isDeploying = current.deployments.length > 0;
  const rollBack = (/** @type {Definition} */ to) => h('button', {
    'data-change': `${current.version} ${to.version} ${isDeploying}`,
    onclick: () => confirm(`Roll ${name} back to ${time(to)}?`, [
      h('p', {}, `This changes: ${changes(current, to, name)}.`),
      h('p', {}, 'The hosts are replaced one after the other, and the data stays. If that version cannot read the data, ',
        'its first host fails, and the present hosts continue.'),
      isDeploying && h('p', {}, 'The deployment in progress is cancelled.'),
    ], 'Roll back', () => send(app, { force: String(isDeploying) }, 'PUT', JSON.stringify({ version: to.version })).then(done)),
  }, 'Roll back…');
  const state = h('b', {}, isDeploying ? 'being deployed' : 'current');
  return [
    reasons(program),
    table(['Deployed', 'Executable', '#Hosts', 'Change', ''], all.slice(0, VERSIONS).map((one, i) => [
      time(one), h('code', {}, executable(one, name)), one.instances, all[i + 1] ? changes(all[i + 1], one, name) : 'the oldest that is kept',
      one.version === current.version ? state : may_change && rollBack(one),
    ])),
    quiet('The masters keep the executables of the last three versions.'),
  ];
}

/** @param {import('./server.js').Visit} visit */
export function versions({ program, signal }) {
  if (!program().role) return quiet('Only a deployed program has versions.');
  const element = h('div');
  /** @type {() => void} */
  const update = follow(element, signal, PAUSE_MS, () => list(program(), () => update()));
  return element;
}
