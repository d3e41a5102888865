// The location is kept in the fragment, as in #/queues?queue=orders, so the broker serves only one page.
import { queryString } from '../api/http';

type Params = Record<string, string | number | undefined>;

let hash = $state(location.hash);
const url = $derived(new URL(hash.slice(1).replace(/^\/*/, 'page:/')));

addEventListener('hashchange', () => (hash = location.hash));

export function href(page: string, params?: Params): string {
  return `#/${page}${queryString(params)}`;
}

export const route = {
  get page() {
    return url.pathname.slice(1);
  },

  /** Returns an empty string for an absent parameter. */
  param(name: string): string {
    return url.searchParams.get(name) ?? '';
  },

  /** Returns a parameter that is a positive integer, or else 0. */
  number(name: string): number {
    return Math.max(0, parseInt(this.param(name)) || 0);
  },

  /** Returns a link to this page with some parameters changed. */
  with(changes: Params): string {
    return href(this.page, { ...Object.fromEntries(url.searchParams), ...changes });
  },

  /** Leaves the page without waiting for the hashchange event, so that it sends no further request. */
  go(link: string) {
    location.hash = link;
    hash = location.hash;
  },

  /** Changes parameters without adding to the browser's history. */
  update(changes: Params) {
    history.replaceState(null, '', this.with(changes));
    hash = location.hash;
  },
};
