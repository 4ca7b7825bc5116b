/**
 * What a key's grants allow, by the rules of the server's `access/grant.rs`. The page asks for nothing else, because each
 * refusal goes into the audit log under the key's name. The server still decides.
 *
 * @module
 */

const READING = ['read-only', 'read-write', 'admin', 'evidence'];

/** @type {(grants: string[], rights: string[]) => string[]} */
const prefixesOf = (grants, rights) => grants.flatMap((grant) => {
  const [right, ...prefix] = grant.split('@');
  return rights.includes(right) ? [new URLSearchParams(`prefix=${prefix.join('@')}`).get('prefix') ?? ''] : [];
});

/** The answer of `GET /api/v1/access/me`. */
export class Access {
  /** @param {{ authentication: boolean, name: string | null, grants: string }} me */
  constructor({ authentication, name, grants }) {
    const all = grants.split('+');
    this.needsKey = authentication;
    this.name = name;
    /** The prefixes that may be read. */
    this.prefixes = prefixesOf(all, READING);
    /** The prefixes whose streams may be proven by their digests. */
    this.evidencePrefixes = prefixesOf(all, ['evidence']);
    this.mayMonitor = all.includes('monitor') || all.includes('admin');
    this.mayVerify = all.includes('proofs') || this.mayRead('');
  }

  /** Whether every key with this prefix may be read. @param {string} prefix */
  mayRead(prefix) {
    return this.prefixes.some((own) => prefix.startsWith(own));
  }

  /** Whether a record can be verified. @param {string | undefined} stream Its stream, if it is an event. */
  mayVerifyIn(stream) {
    return this.mayVerify || (stream !== undefined && this.evidencePrefixes.some((own) => `${stream}/`.startsWith(own)));
  }

  /** The views that have something to show. The page opens on the first. */
  get views() {
    return [
      ...(this.mayMonitor ? ['overview'] : []),
      ...(this.prefixes.length > 0 ? ['search', 'streams', 'keys', 'record'] : []),
      ...(this.mayRead('') ? ['records', 'retention'] : []),
    ];
  }
}
