/**
 * Where in the page one is, as the part of the address behind `#`, which no server is sent: `#/records?from=7`.
 *
 * @module
 */

/**
 * @typedef {object} Place
 * @property {string} view
 * @property {URLSearchParams} query
 */

/** @returns {Place} */
export function here() {
  const [view, query = ''] = location.hash.replace(/^#\/?/, '').split('?');
  return { view: view || 'overview', query: new URLSearchParams(query) };
}

/**
 * @param {string} view
 * @param {{ [name: string]: string | string[] | number | undefined }} [query] A list repeats its name.
 */
export function linkTo(view, query = {}) {
  const given = Object.entries(query).flatMap(([name, value]) => (value === undefined || value === '' ? [] : [value].flat().map((each) => [name, `${each}`])));
  const text = new URLSearchParams(given).toString();
  return `#/${view}${text && `?${text}`}`;
}

/**
 * Goes to a link. If that is the place which is shown, it loads again.
 *
 * @param {string} link
 */
export function visit(link) {
  if (link === location.hash) dispatchEvent(new HashChangeEvent('hashchange'));
  else location.hash = link;
}

/** The digits of a position that may be typed as the page prints it, as in `#6,942`. @param {string} typed */
export const digitsOf = (typed) => typed.replace(/\D/g, '');

/**
 * A whole number of the address, if it is one.
 *
 * @param {URLSearchParams} query
 * @param {string} name
 */
export function numberOf(query, name) {
  const text = query.get(name) ?? '';
  return /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}
