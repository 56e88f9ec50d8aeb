// @ts-check
/** @file Quotas: the resources and limits of roles, and outstanding offers. */
import { json } from './api.js';
import { facts, frameworks } from './cluster.js';
import { Looks, h, heading } from './dom.js';
import { frameworkLink, machineLink } from './links.js';
import { amount, amounts, byName, count, groupBy, named, number, path } from './words.js';

/** @typedef {Record<string, number>} Amounts */
/** @typedef {{name: string, weight: number, frameworks: string[], allocated: Amounts, offered: Amounts, reserved: Amounts, quota: {guarantee: Amounts, limit: Amounts, consumed: Amounts}}} Role */

const LOOK_MS = 3000;
const looks = new Looks(LOOK_MS);
/** @type {Role[]} */ let known = [];
let problem = '';

/** Cancels the requests of this view. */
export const leave = () => looks.end();

/** Shows the resources of a role with its guarantee and its limit. @param {Role} role */
function quota(role) {
  const { guarantee, limit, consumed } = role.quota;
  const names = [...new Set([...Object.keys(guarantee), ...Object.keys(limit)])].filter((name) => guarantee[name] > 0 || limit[name] !== undefined);
  if (!names.length) return h('span.quiet', {}, 'no quota');
  return names.map((name) => {
    const most = limit[name];
    const least = guarantee[name] ?? 0;
    const has = consumed[name] ?? 0;
    const top = most ?? Math.max(least, has, 1e-9);
    const words = `${amount(name, has)} used${least ? `, ${amount(name, least)} guaranteed` : ''}${most === undefined ? '' : `, limit ${amount(name, most)}`}`;
    return h('div.quota', { title: words }, h('span', {}, named(name)),
      h('div.bar', {}, has > 0 && h('i', { class: most !== undefined && has >= most ? 'bad' : 'good', style: { width: `${Math.min(100, (100 * has) / (top || 1))}%` } })), h('span', {}, words));
  });
}

/** @param {string[]} _ @param {() => void} redraw */
export function shares(_, redraw) {
  looks.begin('roles', async () => {
    try {
      known = (await json('roles')).roles;
      problem = '';
    } catch (error) {
      problem = /** @type {Error} */ (error).message;
    }
    redraw();
  });
  const roles = known.toSorted((a, b) => byName(a.name, b.name));
  const plain = roles.every((role) => role.name === '*');
  const held = groupBy(facts?.offers ?? [], (offer) => offer.framework_id);
  return [
    h('p.path', {}, h('a', { href: path('masters') }, 'Cluster'), ' /'),
    heading('Quotas'),
    problem ? h('p.problem', {}, problem) : null,
    h('h2', {}, 'Roles'),
    h('table', {}, h('thead', {}, h('tr', {}, ['Role', 'Weight', 'Resources', 'Quota', 'Frameworks'].map((word) => h('th', {}, word)))),
      h('tbody', {}, roles.map((role) => h('tr', { 'data-key': role.name },
        h('td', {}, role.name === '*' ? ['* ', h('small.quiet', {}, 'default')] : h('b', {}, role.name)), h('td', { 'data-name': 'weight' }, number(role.weight)), h('td', {}, amounts(role.allocated)),
        h('td.quotas', {}, quota(role)), h('td', {}, role.frameworks.filter((id) => frameworks.has(id)).slice(0, 8).map((id, i) => [i ? ', ' : '', frameworkLink(id)])))))),
    plain ? h('p.quiet', {}, 'All frameworks have equal shares. Roles, such as ', h('code', {}, 'tepui run --role=batch'), ', can have weights and quotas.') : null,
    h('h2', {}, 'Outstanding offers'),
    held.size ? h('ul.waits', {}, [...held].map(([id, offers]) => h('li', { 'data-key': id }, frameworkLink(id), ` holds ${count(offers.length, 'offer')}: `,
      offers.slice(0, 6).map((offer, i) => [i ? '; ' : '', machineLink(offer.agent_id), ` ${amounts(numbers(offer.resources))}`]), offers.length > 6 ? '; …' : '')))
      : h('p.quiet', {}, 'None.'),
  ];
}

/** @param {Record<string, any>} resources @returns {Amounts} */
const numbers = (resources) => Object.fromEntries(Object.entries(resources).filter(([, value]) => typeof value === 'number'));
