// @ts-check
/** @file What the user may do: buttons for everything else are left out. The master checks each request by itself. */
import { json } from './api.js';
import { facts, frameworks, link, onChange } from './cluster.js';

/** @typedef {{role: string, level: 'view' | 'run' | 'manage' | 'admin', users: string[]}} Grant */
/** @typedef {{who: string | null, everything: boolean, operator: boolean, grants: Grant[]}} Rights */

const access = {
  /** `null`: unknown, or the master is of an earlier release. Then all buttons are shown. @type {Rights | null} */
  rights: null,
  /** Start of the connection, and the last change of the cluster, for which they were requested. */
  for: '',
  reading: false,
};

const readRights = async () => {
  if (access.reading) return; // if this request is refused, it must not be repeated at once
  access.reading = true;
  await json('console/rights').then((rights) => (access.rights = rights.grants ? rights : null), () => {});
  access.reading = false;
};
// Rights can change with each change of the cluster, and while there is no connection to the master.
onChange(() => {
  const now = `${link.since} ${facts?.last_change}`;
  if (!link.up || access.for === now || access.reading) return;
  access.for = now;
  readRights();
});
addEventListener('refused', readRights);

/** Returns whether the user may change machines, quotas and alerts. */
export const mayOperate = () => !facts?.read_only && isOperator();

/** Returns whether a grant allows running tasks as a user. @param {Grant} grant @param {string} user */
const grantsUser = ({ level, users }, user) => level === 'admin' || (level !== 'view' && (users.includes('*') || users.includes(user)));

/** Returns whether a grant in a role is sufficient. @param {string} role @param {(grant: Grant) => boolean} suffices */
function isGranted(role, suffices) {
  const { rights } = access;
  const covers = (/** @type {Grant} */ grant) => grant.role === '*' || role === grant.role || role.startsWith(`${grant.role}/`);
  return !facts?.read_only && (!rights || rights.everything || rights.grants.some((grant) => covers(grant) && suffices(grant)));
}

/** Returns the user that work runs as. @param {string} framework @param {string} user Empty: that of the framework. */
const runsAs = (framework, user) => user || frameworks.get(framework)?.user || 'root';

/** Returns whether the user may change a service, a job or a scheduled job. @param {string} framework @param {string} user The user that it runs as. @param {string} role */
export const mayChange = (framework, user, role) => isGranted(role, (grant) => grant.level === 'manage' || grantsUser(grant, runsAs(framework, user)));

/** Returns whether the user may kill a task. The client that has started its framework may, too. @param {string} framework @param {string} user @param {string} role */
export const mayKill = (framework, user, role) => mayChange(framework, user, role) || isGranted(role, ({ level }) => level !== 'view' && frameworks.get(framework)?.principal === access.rights?.who);

/** Returns whether the user may tear down a framework, which needs a grant in each of its roles. @param {string} framework */
export const mayTearDown = (framework) => (frameworks.get(framework)?.roles ?? ['*']).every((role) => mayKill(framework, '', role));

/** Returns whether the user may open a terminal in a task. Managers, too, only act as the users of their grant. @param {string} framework @param {string} user @param {string} role */
export const mayEnter = (framework, user, role) => isGranted(role, (grant) => grantsUser(grant, runsAs(framework, user)));

/** Returns the name of the user, the grants as a text, and their roles unless one is for all. `null`: unknown, or the user has no name. */
export function signedIn() {
  const { who, grants = [] } = access.rights ?? {};
  const roles = grants.some(({ role }) => role === '*') ? [] : grants.map(({ role }) => role);
  return who ? { who, roles: roles.join(', '), grants: grants.map(({ level, role }) => `${level} in ${role === '*' ? 'all roles' : role}`).join(', ') } : null;
}

/** Returns whether the user may see the internals of masters and agents, and could add a machine. */
export const isOperator = () => !access.rights || access.rights.everything || access.rights.operator;
