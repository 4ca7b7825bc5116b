/**
 * Where the key comes from: a link, this tab's storage, or a window that asks for it.
 *
 * @module
 */

import { part, say } from './elements.js';

const STORED_AS = 'scribe-key';

/** Moves the key of `#key=…` or `#/search?key=…` from the address to this tab's storage. */
export function takeKeyOfAddress() {
  const [, view = '', query] = /^#?(\/[^?]*)?\??(.*)$/s.exec(location.hash) ?? [];
  const parameters = new URLSearchParams(query);
  // A key has no spaces, but may have a plus. Other characters could not be sent in a header.
  const key = parameters.get('key')?.replaceAll(' ', '+').replace(/[^!-~]/g, '?');
  if (key === undefined) return undefined;
  parameters.delete('key');
  const rest = parameters.size > 0 ? `${view || '/search'}?${parameters}` : view;
  history.replaceState(null, '', location.pathname + (rest && `#${rest}`));
  keepKey(key);
  return key;
}

/** The key that this tab had before a reload. */
export function keptKey() {
  try {
    return sessionStorage.getItem(STORED_AS) ?? undefined;
  } catch {
    return undefined;
  }
}

/** @param {string | undefined} key */
export function keepKey(key) {
  try {
    if (key) sessionStorage.setItem(STORED_AS, key);
    else sessionStorage.removeItem(STORED_AS);
  } catch {
    // A browser that blocks storage is asked again after a reload.
  }
}

/**
 * Asks for a key; nothing when there is none.
 *
 * @param {string} why
 * @param {boolean} isRefused Whether the node has refused a key.
 * @returns {Promise<string | undefined>}
 */
export function askForKey(why, isRefused) {
  const dialog = /** @type {HTMLDialogElement} */ (part('key'));
  const field = /** @type {HTMLInputElement} */ (part('key-field'));
  say(part('key-title'), isRefused ? 'The API key was refused' : 'API key required');
  say(part('key-why'), why);
  field.setAttribute('aria-invalid', `${isRefused}`);
  dialog.returnValue = '';
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener('close', () => {
      const key = field.value.trim();
      field.value = '';
      resolve(dialog.returnValue === 'show' && key ? key : undefined);
    }, { once: true });
  });
}

/** Says that the session at a sign-in proxy has ended. Many calls may find that out at a time. */
export function offerSignIn() {
  const dialog = /** @type {HTMLDialogElement} */ (part('session'));
  if (!dialog.open) dialog.showModal();
  part('sign-in').hidden = false;
}
