// @ts-check
/** @file Deployed programs of actors. Each is two services, which the console shows as one thing with a page of its own. Pure. */

/**
 * @typedef {{ready: number, wanted: number}} Instances
 * @typedef {{name: string, role: string, framework_id: string, group: string, health: string, reasons: string[], hosts: Instances | null,
 *   replicas: Instances, has_database?: boolean}} Program As the master reports it: see `api::problems::ProgramSummary`.
 */

/** @type {Record<string, 'good' | 'busy' | 'warn' | 'bad' | 'done'>} */
const HEALTH_LOOKS = { healthy: 'good', deploying: 'busy', down: 'bad', stopped: 'done' };

/** @param {Program} program */
export const healthLook = ({ health }) => HEALTH_LOOKS[health] ?? 'warn';

/** Returns the address of the page of a program. @param {Program} program */
export const programPath = ({ role, name }) => `programs/${encodeURIComponent(role)}/${name}/`;

/**
 * Returns the program whose hosts or store an item is.
 * @param {Program[] | undefined} programs @param {{kind: string, framework: string, id: string}} item
 */
export const programOf = (programs, { kind, framework, id }) => programs?.find(({ framework_id, group }) =>
  kind === 'service' && framework_id === framework && [`${group}/hosts`, `${group}/store`].includes(id));
