// @ts-check
/** @file Finds entities by their kind and the beginning of their key. */
import { address, entityLink, h, quiet, show } from './elements.js';
import { follow, read } from './server.js';

const PAUSE_MS = 5000;

/** Returns the kinds that the hosts have, and those that are stored. */
async function readKinds() {
  const [known, census] = await Promise.allSettled([read('entities/kinds'), read('store/census')]);
  if (known.status === 'rejected' && census.status === 'rejected') throw census.reason;
  const stored = census.status === 'fulfilled' ? census.value?.kinds : null;
  return Object.keys({ ...(known.status === 'fulfilled' && known.value), ...stored }).sort();
}

/** @param {import('./server.js').Visit} visit */
export function entities({ query, signal }) {
  const search = { kind: query.get('kind') ?? '', prefix: query.get('prefix') ?? '', after: query.get('after') ?? '' };
  const change = () => {
    Object.assign(search, { kind: kind.value, prefix: prefix.value, after: '' });
    history.replaceState(null, '', address('entities', search));
    update();
  };
  const kind = h('select', { 'aria-label': 'Kind', onchange: change });
  const prefix = h('input', {
    type: 'search', 'aria-label': 'Key', placeholder: 'Key, or its beginning', value: search.prefix, oninput: change,
    autocapitalize: 'off', spellcheck: 'false',
  });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (search.kind && prefix.value) location.hash = address('entity', { kind: search.kind, key: prefix.value });
  };
  const found = h('div');
  const update = follow(found, signal, PAUSE_MS, async () => {
    if (!kind.options.length) {
      const kinds = await readKinds();
      search.kind ||= kinds[0] ?? '';
      show(kind, [...new Set([...kinds, search.kind])].filter(Boolean).map((one) => h('option', { selected: one === search.kind }, one)));
      if (!search.kind) return quiet('No kind is known yet.');
    }
    const asked = { ...search };
    /** @type {{keys: string[], has_more: boolean}} */
    const { keys, has_more } = await read('store/keys', asked);
    const none = asked.prefix ? 'No stored key begins like this. Open the entity to call it for the first time.' : 'No entity is stored.';
    return [
      keys.length ? h('ul.keys', {}, keys.map((key) => h('li', {}, entityLink(asked.kind, key, key)))) : quiet(none),
      has_more && h('a', { href: address('entities', { ...asked, after: keys[keys.length - 1] }) }, 'Next keys'),
    ];
  });
  return [h('form.row', { onsubmit }, kind, prefix, h('button', {}, 'Open')), found];
}
