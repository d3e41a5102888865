// Keeps a value up to date while its component is mounted and the page is visible.
import { tick, untrack } from 'svelte';
import { messageOf } from '../api/http';

export const FAST_MS = 3_000;
export const SLOW_MS = 15_000;

export interface Polled<T> {
  /** The last value that was loaded. It stays after an error. */
  readonly data: T | undefined;
  readonly error: string | undefined;
  refresh(): void;
}

type Interval<T> = number | ((data: T | undefined) => number);

// New data could reorder or remove the row that a dialog belongs to, so it waits until the dialog is closed.
const DIALOG_CHECK_MS = 200;
const isDialogOpen = () => document.querySelector('dialog[open]') !== null;
const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

const running = new Set<{ refresh(): void; stop(): void }>();
let changes = 0; // in progress

/** Reloads everything on the page. */
export function refreshAll() {
  for (const each of running) each.refresh();
}

/** Suspends polling while `change` runs, since it may delete what is polled. Then reloads everything. */
export async function whilePaused<T>(change: () => Promise<T>): Promise<T> {
  changes++;
  for (const each of running) each.stop();
  try {
    return await change();
  } finally {
    changes--;
    await tick(); // unmounts a page that the change has left
    refreshAll();
  }
}

/**
 * Calls `load` now, and again `interval` ms after each response; Infinity means only on refresh(). If state
 * that `load` reads before its first `await` changes, the value is cleared and loaded again.
 */
export function poll<T>(load: (signal: AbortSignal) => Promise<T>, interval: Interval<T>): Polled<T> {
  let data = $state.raw<T>();
  let error = $state<string>();
  let controller: AbortController | undefined; // of the request in flight
  let timer: number | undefined;

  function stop() {
    clearTimeout(timer);
    controller?.abort();
    controller = undefined;
  }

  async function refresh() {
    stop();
    const { signal } = (controller = new AbortController());
    try {
      const loaded = await load(signal);
      while (data !== undefined && !signal.aborted && isDialogOpen()) await pause(DIALOG_CHECK_MS);
      if (!signal.aborted) [data, error] = [loaded, undefined];
    } catch (cause) {
      if (!signal.aborted) error = messageOf(cause);
    }
    if (signal.aborted) return;
    controller = undefined;
    const delay = typeof interval === 'number' ? interval : interval(data);
    if (delay < Infinity) timer = setTimeout(resume, delay);
  }

  function resume() {
    if (!document.hidden && !changes && !controller && interval !== Infinity) void refresh();
  }

  $effect(() => {
    untrack(() => ([data, error] = [undefined, undefined]));
    void refresh();
    const handle = { refresh, stop };
    running.add(handle);
    document.addEventListener('visibilitychange', resume);
    return () => {
      stop();
      running.delete(handle);
      document.removeEventListener('visibilitychange', resume);
    };
  });

  return {
    get data() {
      return data;
    },
    get error() {
      return error;
    },
    refresh,
  };
}
