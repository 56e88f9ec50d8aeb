// @ts-check
/** @file How a service is reached, and where its data is, as its scheduler reports it. Pure. */

/** Ports of databases, brokers and mail servers, to which a browser cannot link. */
const WITHOUT_HTTP = new Set([22, 25, 1883, 3306, 5432, 5672, 6379, 9092, 11211, 27017]);

/** Returns the published ports of an app, each with a machine that listens. @param {any} app @returns {{text: string, url?: string}[]} */
export function publishedOf(app) {
  const targets = (app.container?.portMappings ?? []).map((/** @type {any} */ port) => port.containerPort);
  const isWeb = !targets.length || targets.some((/** @type {number} */ port) => !WITHOUT_HTTP.has(port));
  return (app.published ?? []).map((/** @type {any} */ { port, machines }) => {
    const host = machines.find((/** @type {any} */ { state }) => state === 'Open' || state === 'Beside')?.hostname;
    const isTcp = port.protocol.toLowerCase() === 'tcp';
    const number = `${port.number}${isTcp ? '' : '/udp'}`;
    if (!host) return { text: `${number}, closed` };
    return { text: `${host}:${number}`, url: isTcp && isWeb && !WITHOUT_HTTP.has(port.number) ? `http://${host}:${number}/` : undefined };
  });
}

/** Returns the name under which all tasks of the role find an app: `db.shop.tepui` for `/shop/db`. @param {string} id */
export const nameOf = (id) => `${id.split('/').filter(Boolean).reverse().join('.')}.tepui`;

/** Returns the volumes of an app that keep data. `name` is empty for those that belong to an instance. @param {any} app @returns {{name: string, path: string}[]} */
export function volumesOf(app) {
  const all = app.container?.volumes ?? [];
  return all.filter((/** @type {any} */ one) => one.external || one.persistent).map((/** @type {any} */ { external, containerPath }) => {
    // A persistent volume is mounted by a second entry.
    const mount = external ? undefined : all.find((/** @type {any} */ other) => other.hostPath === containerPath);
    return { name: external?.name.replace('{instance}', 'N') ?? '', path: mount?.containerPath ?? containerPath };
  });
}

/** Returns the Compose project of an app, or an empty text. @param {any} app @returns {string} */
export const projectOf = (app) => app.labels?.['com.docker.compose.project'] ?? '';
