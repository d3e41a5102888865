// Formats values for display. A value that is not known is a dash.
import { DEFAULT_GROUP } from '../api/groups';

type Maybe<T> = T | null | undefined;

export const UNKNOWN = '–';
export const INCOMPLETE = 'Without the nodes that did not respond';

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const tenths = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

function orUnknown<T>(format: (value: T) => string) {
  return (value: Maybe<T>) => (value === null || value === undefined ? UNKNOWN : format(value));
}

export const count = orUnknown<number>(whole.format);
export const compact = orUnknown<number>(short.format);
export const rate = orUnknown<number>((value) => (value < 10 ? tenths : whole).format(value));

export const bytes = orUnknown<number>((value) => {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  return `${tenths.format(value / 1024 ** power)} ${units[power]}`;
});

export const duration = orUnknown<number>((seconds) => {
  if (seconds < 120) return `${whole.format(seconds)} s`;
  if (seconds < 2 * 3600) return `${whole.format(seconds / 60)} min`;
  if (seconds < 2 * 86_400) return `${tenths.format(seconds / 3600)} h`;
  return `${tenths.format(seconds / 86_400)} d`;
});

/** As 2031-04-05 06:07:08, in the browser's time zone. */
export const time = orUnknown<string | number>((instant) => {
  const date = new Date(instant);
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return local.toISOString().slice(0, 19).replace('T', ' ');
});

/** The value of a datetime-local input. It is empty if the instant is missing or invalid. */
export const localInput = (instant = '') =>
  isNaN(Date.parse(instant)) ? '' : time(instant).replace(' ', 'T');

/** The inverse of localInput. */
export const instantOf = (local = '') => (local ? new Date(local).toISOString() : undefined);

export const base64Bytes = (base64: string) => Math.floor((base64.replaceAll('=', '').length * 3) / 4);

export const plural = (n: number, noun: string) => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;

export const groupName = (group: string) => (group === DEFAULT_GROUP ? '(default group)' : group);

export const excerpt = (text: string) => text.slice(0, 200);
