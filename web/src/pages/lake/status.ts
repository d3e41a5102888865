import type { LakeQueue, Latest } from '../../api/lake';
import type { Tone } from '../../ui/tone';

const STATUSES: Record<string, { text: string; tone: Tone }> = {
  filling: { text: 'Copying', tone: 'good' },
  intent: { text: 'Copying', tone: 'good' },
  upload: { text: 'Copying', tone: 'good' },
  commit: { text: 'Copying', tone: 'good' },
  restoring: { text: 'Starting', tone: 'accent' },
  missing: { text: 'No such queue', tone: 'neutral' },
  failed: { text: 'Failed', tone: 'bad' },
  crashed: { text: 'Failed', tone: 'bad' },
};

/** The sink's states change many times per window. This tells apart only those that an operator acts on. */
export function statusOf({ state, healthy, contents }: LakeQueue): { text: string; tone: Tone } {
  const status = STATUSES[state] ?? { text: 'Changing owner', tone: 'warn' };
  if (status.tone === 'good' && contents?.missingFiles.length) return { text: 'Files missing', tone: 'bad' };
  return status.tone === 'good' && healthy === false ? { text: 'Behind', tone: 'bad' } : status;
}

const LATEST_STATUSES: Record<Latest['phase'], { text: string; tone: Tone }> = {
  building: { text: 'Building', tone: 'accent' },
  current: { text: 'Current', tone: 'good' },
  waiting: { text: 'Waiting', tone: 'warn' },
  stopped: { text: 'Stopped', tone: 'neutral' },
  refused: { text: 'Refused', tone: 'neutral' },
  failed: { text: 'Failed', tone: 'bad' },
};

export function latestStatusOf({ phase, healthy }: Latest): { text: string; tone: Tone } {
  return { ...LATEST_STATUSES[phase], ...(healthy === false && { tone: 'bad' }) };
}

/** An error stays in the status after the sink has recovered, so it counts only until the next window. */
export function currentError({ lastError, lastWindow, healthy, maintenance }: LakeQueue): string | undefined {
  const recovered =
    healthy && lastWindow && lastError && Date.parse(lastWindow.end) > Date.parse(lastError.at);
  return (recovered ? undefined : lastError?.message) ?? maintenance?.error ?? undefined;
}
