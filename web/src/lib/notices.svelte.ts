// The confirmation that appears briefly after a change.
import { refreshAll } from './poll.svelte';

export const notice = $state({ text: '', serial: 0 });

/** Shows `text`, and reloads the page's data. */
export function changed(text: string) {
  notice.text = text;
  notice.serial++;
  refreshAll();
}
