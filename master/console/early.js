// @ts-check
/** @file Opens the event stream of the master while the page loads. This is not a module, because modules run after the page has loaded. */
{
  const KEPT = 'tepui.authorization';
  // The page of the previous leader has left the credentials here.
  if (window.name.startsWith(`${KEPT} `)) {
    sessionStorage.setItem(KEPT, window.name.slice(KEPT.length + 1));
    window.name = '';
  }
  const kept = sessionStorage.getItem(KEPT);
  const events = fetch('console/events', {
    headers: kept ? { Authorization: kept } : {},
    credentials: location.protocol === 'https:' ? 'same-origin' : 'omit',
  }).then((response) => {
    const reader = response.ok ? response.body?.getReader() : undefined;
    return { response, reader, first: reader?.read() };
  });
  events.catch(() => {}); // handled by the code that uses the stream
  // The master may end or lose leadership before it has sent the scripts. Then the page is loaded again from the leader.
  const again = () => fetch('', { redirect: 'manual' }).then(({ ok, type }) => {
    if (!ok && type !== 'opaqueredirect') throw new Error('there is no leader');
    if (kept) window.name = `${KEPT} ${kept}`;
    location.reload();
  }).catch(() => setTimeout(again, 1000));
  addEventListener('error', ({ target }) => {
    if (target instanceof HTMLScriptElement) setTimeout(again, 1000);
  }, true);
  Object.assign(globalThis, { events });
}
