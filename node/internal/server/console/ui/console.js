// Quorate console. Every page works without this script. It adds live updates, live output,
// keyboard shortcuts, copy buttons, proof verification and a persistent theme.
// It loads synchronously in the head so that the theme applies before the first paint.
(() => {
  'use strict';
  const doc = document, root = doc.documentElement;
  const one = (s, e = doc) => e.querySelector(s), all = (s, e = doc) => [...e.querySelectorAll(s)];
  const typing = e => /^(INPUT|TEXTAREA|SELECT)$/.test(e?.tagName);
  const taskID = /^t[0-9a-v]{26}$/;

  // ── Theme: defaults to the system setting ──
  const kept = () => { try { return localStorage.theme; } catch { /* storage is blocked */ } };
  if (kept()) root.dataset.theme = kept();
  const turn = () => {
    const dark = (root.dataset.theme ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light')) === 'dark';
    root.dataset.theme = dark ? 'light' : 'dark';
    try { localStorage.theme = root.dataset.theme; } catch { /* for this page only */ }
  };

  // ── Ages: same format as span in words.go ──
  let ahead = 0, held = false, lost = false;
  const now = () => Date.now() + ahead;
  const age = s => {
    for (const [unit, n] of [['d', 86400], ['h', 3600], ['min', 60]]) if (s >= 2 * n) return `${Math.floor(s / n)} ${unit}`;
    return `${Math.max(0, Math.floor(s))} s`;
  };
  const tick = () => {
    const clock = one('#clock');
    if (!doc.body.dataset.events || !clock || held || lost) return; // stale data must not look current
    clock.textContent = new Date(now()).toISOString().slice(11, 19);
    for (const t of all('time[data-age]')) {
      const s = age((now() - Date.parse(t.dateTime)) / 1000);
      if (t.textContent !== s) t.textContent = s;
    }
  };
  const say = (state, why) => { // shows the connection state next to the clock
    const clock = one('#clock');
    clock.classList.toggle('late', lost);
    if (state) clock.textContent = `${state} ${clock.textContent.slice(-8)}`;
    clock.title = why;
  };

  // ── Live updates: on a change event, the page fetches itself and replaces its
  // data-live regions. A region is skipped while it has a focused input, an edited form, an open
  // details element or selected text. ──
  const busy = e => e.contains(doc.activeElement) && typing(doc.activeElement) || one('details[open], :not(details) > form[data-edited]', e)
    || !getSelection().isCollapsed && e.contains(getSelection().anchorNode);
  // Remember the name of a user without a token, and fill it into every form.
  const named = () => {
    try { for (const i of all('input[name="by"]')) i.value ||= localStorage.by ?? ''; } catch { /* storage is blocked */ }
  };
  const refresh = async moment => { // requests for the same notification share one rendering
    if (held || doc.hidden || !doc.body.dataset.events) return;
    try {
      const answer = await fetch(location.href, { headers: { Accept: 'text/html', ...moment && { 'Quorate-Moment': moment } } });
      if (answer.status === 401) { location.reload(); return; } // session expired: show the sign-in page
      if (!answer.headers.get('Content-Type')?.startsWith('text/html')) throw new Error(answer.status);
      const fresh = new DOMParser().parseFromString(await answer.text(), 'text/html');
      const at = doc.activeElement?.id;
      for (const was of all('[data-live]')) {
        const is = fresh.getElementById(was.id);
        if (is && !busy(was) && !was.isEqualNode(is)) was.replaceWith(doc.adoptNode(is));
      }
      named();
      if (at && doc.activeElement === doc.body) doc.getElementById(at)?.focus({ preventScroll: true });
      doc.title = fresh.title;                                   // includes the attention count
      const icon = one('link[rel="icon"]'), next = one('link[rel="icon"]', fresh).getAttribute('href');
      if (icon.getAttribute('href') !== next) icon.href = next; // so does the icon
      ahead = Date.parse(fresh.body.dataset.now) - Date.now();
      if (lost) { lost = false; say('', 'Live'); }
    } catch { if (!lost) { lost = true; say('not live since', 'The node is not responding; retrying'); } }
    tick();
  };
  const listen = from => { // hidden tabs disconnect, because browsers limit connections per host
    let soon, events, moment;
    const changed = e => { moment = e?.data; soon ??= setTimeout(() => { soon = undefined; refresh(moment); }, 300); };
    const open = () => {
      events = new EventSource(from); // reconnects automatically
      for (const what of ['changed', 'error']) events.addEventListener(what, changed);
    };
    doc.addEventListener('visibilitychange', () => { events?.close(); events = undefined; if (!doc.hidden) { open(); changed(); } });
    addEventListener('pagehide', () => events?.close());
    addEventListener('pageshow', e => { if (e.persisted) { open(); changed(); } });
    if (!doc.hidden) open();
  };
  const hold = () => { held = !held; say(held ? 'paused at' : '', held ? 'Press . to resume' : 'Live'); if (!held) { tick(); refresh(); } };

  // ── Live output: the text of the task's streamed steps. The stream starts from the
  // beginning and resumes by itself, so it replaces the text that the server rendered. ──
  const maxSteps = 12, maxText = 256 << 10;
  const plain = s => s.replace(/[^\P{Cc}\n\t]|[\u202a-\u202e\u2066-\u2069]/gu, c => c === '\r' ? '' : '\ufffd'); // like plain in format.go
  const follow = box => {
    const list = one('div', box), status = one('[role="status"]', box), shown = new Map();
    let events, last, ended, frame;
    const paint = () => { // once per frame, however many tokens arrive
      frame = undefined;
      for (const s of shown.values()) {
        if (!s.more) continue;
        const atEnd = s.pre.scrollHeight - s.pre.scrollTop - s.pre.clientHeight < 24;
        s.text.appendData(s.more); s.more = '';
        if (s.text.length > maxText) s.text.replaceData(0, s.text.length - maxText, '…');
        if (atEnd) s.pre.scrollTop = s.pre.scrollHeight;
      }
    };
    const drop = step => { shown.get(step)?.pre.parentNode.remove(); shown.delete(step); };
    const add = (step, text) => {
      if (!shown.size) list.replaceChildren();
      if (!shown.has(step)) {
        const part = list.appendChild(doc.createElement('section'));
        part.appendChild(doc.createElement('h3')).textContent = plain(step);
        const pre = Object.assign(part.appendChild(doc.createElement('pre')), { tabIndex: 0, dir: 'auto' });
        shown.set(step, { pre, text: pre.appendChild(doc.createTextNode('')), more: '' });
        if (shown.size > maxSteps) drop(shown.keys().next().value);
      }
      shown.get(step).more += plain(text);
      box.hidden = false;
      frame ??= requestAnimationFrame(paint);
    };
    const handlers = {
      text: d => add(d.step, d.text ?? ''), reset: d => drop(d.step), step: () => {}, question: () => {},
      end: () => { ended = true; events.close(); status.textContent = ''; refresh(); },
    };
    const open = () => {
      events?.close();
      if (ended || doc.hidden) return; // see listen
      events = new EventSource(box.dataset.stream + (last ? `?after=${encodeURIComponent(last)}` : ''));
      for (const [type, handle] of Object.entries(handlers)) events.addEventListener(type, e => { last = e.lastEventId; handle(JSON.parse(e.data)); });
      events.onopen = () => { status.textContent = 'live'; };
      events.onerror = () => {
        status.textContent = 'not live; reconnecting';
        if (events.readyState === EventSource.CLOSED) setTimeout(open, 5000); // a browser gives up after an error status
      };
    };
    doc.addEventListener('visibilitychange', open);
    addEventListener('pagehide', () => events?.close());
    open();
  };

  // ── Bulk actions: post each form that the node returns, until none is left. A request is safe to repeat (bulk.go). ──
  const bulkRetryMs = 1000, bulkTimeoutMs = 60000;
  const postBulk = async form => {
    history.replaceState(null, '', form.action); // a reload then counts the remaining tasks
    for (const button of all('button', form)) button.disabled = true;
    try {
      const answer = await fetch(form.action, { method: 'POST', body: new URLSearchParams(new FormData(form)), signal: AbortSignal.timeout(bulkTimeoutMs) });
      if (answer.status === 401) { location.reload(); return; }
      const fresh = new DOMParser().parseFromString(await answer.text(), 'text/html');
      if (answer.status > 500 || answer.status === 429 || !one('main', fresh)) throw new Error(answer.status);
      for (const part of all('main, #views', fresh)) doc.getElementById(part.id)?.replaceWith(part);
      named();
      continueBulk();
    } catch {
      one('main .sentence').textContent = 'The node is not responding; retrying. This page’s address continues the action on any node.';
      setTimeout(postBulk, bulkRetryMs, form);
    }
  };
  const continueBulk = () => {
    const form = one('[data-continue]');
    if (!form) return;
    one('button', form).remove();
    setTimeout(postBulk, +form.dataset.continue, form);
  };

  // ── Copy: with a fallback for pages without TLS, which lack the Clipboard API ──
  const copy = async from => {
    const text = from.dataset.copy;
    try { await navigator.clipboard.writeText(text); } catch {
      const box = doc.body.appendChild(doc.createElement('textarea'));
      box.value = text; box.select(); doc.execCommand('copy'); box.remove(); from.focus();
    }
    from.classList.add('copied'); setTimeout(() => from.classList.remove('copied'), 1200);
  };

  // ── Proofs: the browser hashes the record, recomputes the tree root and verifies its
  // signatures (ledger/proof/FORMAT.md). The node only supplies the data. ──
  const bytesOf = b64 => Uint8Array.from(atob(b64), c => c.charCodeAt(0));
  const hexOf = b => Array.from(b, x => x.toString(16).padStart(2, '0')).join('');
  const textOf = s => new TextEncoder().encode(s);
  const sha = async (...parts) => new Uint8Array(await crypto.subtle.digest('SHA-256', await new Blob(parts).arrayBuffer()));
  const need = (ok, why) => { if (!ok) throw new Error(why); };
  const climb = async (hash, seq, size, path) => { // RFC 9162, 2.1.3.2
    let n = BigInt(seq) - 1n, last = BigInt(size) - 1n;
    for (const step of path) {
      const beside = Uint8Array.from(step.match(/../g), x => parseInt(x, 16)), right = n & 1n || n === last;
      hash = await (right ? sha(Uint8Array.of(1), beside, hash) : sha(Uint8Array.of(1), hash, beside));
      if (right) while (n && !(n & 1n)) { n >>= 1n; last >>= 1n; }
      n >>= 1n; last >>= 1n;
    }
    return last ? undefined : btoa(String.fromCharCode(...hash));
  };
  // A record holds a caller's reason as a salted digest (docs/govern/erasure.md#reasons). The ledger may put text before and after it.
  const contains = async (record, s, salt) => {
    const has = part => hexOf(record).includes(hexOf(textOf(part)));
    const [note, digest] = new TextDecoder().decode(record).match(/\[note \d+ ([0-9a-f]{64})\]/) ?? [];
    if (has(s) || note && has(s.replace('[erased]', note))) return true;
    for (const from of note && salt ? [0, s.indexOf(': ') + 2] : []) {
      for (const to of [s.length, s.lastIndexOf('; now to ')]) {
        if (to > from && has(s.slice(0, from) + note + s.slice(to)) && hexOf(await sha(Uint8Array.from(salt.match(/../g), x => parseInt(x, 16)), textOf(s.slice(from, to)))) === digest) return true;
      }
    }
    return false;
  };
  const prove = async ({ task, shard, seq, says, salt }, { proof, keys }) => {
    const record = bytesOf(proof.record.bytes), at = new DataView(record.buffer), all = hexOf(record);
    let id = 0n;
    for (const c of task.slice(1)) id = id * 32n + BigInt(parseInt(c, 32));
    need(at.getUint32(1) === +shard && at.getBigUint64(5) === BigInt(seq) && all.slice(58, 90) === (id >> 2n).toString(16).padStart(32, '0'), 'the proof is for a different record');
    for (const s of JSON.parse(says)) need(await contains(record, s, salt), `the record does not contain “${s}”`);
    const [head, signatures] = proof.checkpoint.split('\n\n');
    const root = await climb(await sha(Uint8Array.of(0), record), seq, proof.size, proof.path);
    need(root && head.split('\n').includes(`shard ${shard} ${proof.size} ${root}`), 'the record is not in the signed log');
    const by = [];
    let known = 0;
    for (const [, name, hash, key] of keys.matchAll(/^([^#+\s]+)\+(\w{8})\+(\S+)$/gm)) {
      known++;
      for (const line of signatures.split('\n').filter(l => l.startsWith(`— ${name} `))) {
        const signed = bytesOf(line.split(' ')[2]);
        if (hexOf(signed.slice(0, 4)) === hash && await crypto.subtle.verify('Ed25519', await crypto.subtle.importKey('raw', bytesOf(key).slice(1), 'Ed25519', false, ['verify']), signed.slice(4), textOf(head + '\n'))) by.push(name.replace(/\.\w{16}$/, ''));
      }
    }
    need(2 * by.length > known, `only ${by.length} of ${known} nodes signed the log`);
    return `Verified: record ${seq} of ${proof.size}, in a log signed by ${by.join(', ').replace(/, ([^,]*)$/, ' and $1')}.`;
  };
  const check = async from => {
    const out = from.nextElementSibling, q = from.dataset;
    let pieces;
    out.className = '';
    out.textContent = 'Fetching the proof…';
    try {
      need(crypto.subtle, 'browsers allow verification only over TLS');
      const answer = await fetch(`/ui/proof?shard=${q.shard}&seq=${q.seq}`);
      pieces = await answer.json();
      need(answer.ok, pieces.detail);
    } catch (e) { out.textContent = `Cannot verify the record: ${e.message}.`; return; }
    try {
      out.textContent = await prove(q, pieces);
      one('.proof', from.closest('li')).classList.add('holds');
    } catch (e) { out.className = 'broken'; out.textContent = `Verification failed: ${e.message}.`; }
  };

  // ── Keyboard shortcuts: navigation only; none submits a form ──
  const rows = () => all('main [tabindex="-1"]').filter(e => e.offsetParent && /^(TR|LI)$/.test(e.tagName));
  const row = () => doc.activeElement.closest?.('main [tabindex="-1"]');
  const move = by => {
    const list = rows(), i = list.indexOf(row());
    const to = list[i < 0 ? (by > 0 ? 0 : list.length - 1) : Math.min(list.length - 1, Math.max(0, i + by))];
    to?.focus({ preventScroll: true }); to?.scrollIntoView({ block: 'nearest' });
  };
  const act = () => {
    const at = row() ?? one('main'), summary = one('summary.main', at) ?? one('.act > summary, .menu > summary', at);
    if (!summary) return;
    summary.click(); one('input:not([type="hidden"]), textarea, select, button:enabled, a.btn', summary.nextElementSibling)?.focus();
  };
  const keys = {
    j: () => move(1), k: () => move(-1), a: act, t: turn, '.': hold,
    y: () => { const from = one('[data-copy]', row() ?? one('main')); if (from) copy(from); },
    '/': () => one('.jump input').select(),
    '?': () => one('#keys').togglePopover(),
    Enter: () => row() === doc.activeElement && one('a', row())?.click(),
  };

  addEventListener('DOMContentLoaded', () => {
    ahead = Date.parse(doc.body.dataset.now) - Date.now();
    setInterval(tick, 1000);
    named();
    continueBulk();
    doc.addEventListener('submit', e => {
      if ('bulk' in e.target.dataset) { e.preventDefault(); postBulk(e.target); }
      try { localStorage.by = new FormData(e.target).get('by') ?? localStorage.by ?? ''; } catch { /* for this form only */ }
    });
    doc.addEventListener('input', e => { if (e.target.form?.method === 'post') e.target.form.dataset.edited = ''; });
    if (doc.body.dataset.events) listen(doc.body.dataset.events);
    const output = one('[data-stream]'), ask = one('[data-follow]');
    if (ask) ask.onclick = () => { ask.remove(); follow(output); }; else if (output) follow(output);

    doc.addEventListener('keydown', e => {
      if (e.ctrlKey || e.metaKey || e.altKey) return;
      if (e.key === 'Escape') {
        const open = one('details[name="act"][open]');
        if (open) { open.open = false; (open.closest('[tabindex]') ?? one('summary', open)).focus(); } else doc.activeElement.blur();
      } else if (!typing(e.target)) {
        const view = /^[1-9]$/.test(e.key) && all('.views a')[e.key - 1];
        const fn = view ? () => view.click() : keys[e.key];
        if (fn && !(e.key === 'Enter' && e.target !== row())) { e.preventDefault(); fn(); }
      }
    });
    doc.addEventListener('click', e => {
      const from = e.target.closest('[data-copy]');
      if (from) copy(from);
      if (e.target.dataset?.says) check(e.target);
      if (e.target.closest('[data-theme-switch]')) turn();
      for (const menu of all('.menu[open]')) if (!menu.contains(e.target)) menu.open = false;
    });
    doc.addEventListener('paste', e => { // pasting a task ID anywhere opens that task
      const text = e.clipboardData.getData('text').trim(), field = one('.jump input');
      if (!taskID.test(text) || typing(e.target) && e.target !== field) return;
      e.preventDefault(); field.value = text; field.form.submit();
    });
  });
})();
