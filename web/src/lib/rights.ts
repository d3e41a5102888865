// What the caller's grants allow. The broker decides, so that patterns are matched in one place.
import { SvelteSet } from 'svelte/reactivity';
import { checkOwnAccess, CHECKS_MAX, type Check, type OwnAccess, type Resource } from '../api/access';

export class Rights {
  /** A request has failed, so some decisions are missing. */
  incomplete = false;
  #asked = new Set<string>();
  #allowed = new SvelteSet<string>();
  #waiting: Check[] = [];

  constructor(readonly own: OwnAccess) {}

  /** Reactive, and false until the broker has answered. The checks of one rendering share a request. */
  allows(check: Check, some?: keyof Resource): boolean {
    if (!this.own.restricted) return true;
    if (some) return this.#samples(some).filter((name) => this.allows({ ...check, [some]: name })).length > 0;
    const key = JSON.stringify(check);
    if (!this.#asked.has(key) && this.#waiting.push(check) === 1)
      queueMicrotask(() => this.#ask().catch(() => (this.incomplete = true)));
    this.#asked.add(key);
    return this.#allowed.has(key);
  }

  /** A name for each pattern of the grants. A prefix that is taken as a name matches itself. */
  #samples(field: keyof Resource): string[] {
    const grants = Object.values(this.own.grants).flat();
    return grants.map((grant) => grant[field]?.replace('{sub}', () => this.own.subject) ?? '*');
  }

  async #ask() {
    const checks = this.#waiting.splice(0);
    while (checks.length) {
      const batch = checks.splice(0, CHECKS_MAX);
      const allowed = await checkOwnAccess(batch);
      for (const check of batch.filter((_, i) => allowed[i])) this.#allowed.add(JSON.stringify(check));
    }
  }
}
