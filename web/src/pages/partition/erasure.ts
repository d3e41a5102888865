import type { Erasure } from '../../api/erasures';
import { plural } from '../../lib/format';
import type { Tone } from '../../ui/tone';

export function erasureStatus({ state, lake }: Erasure): { text: string; tone: Tone } {
  if (state === 'running') return { text: 'Running', tone: 'accent' };
  if (lake.state === 'kept' || lake.state === 'incomplete')
    return { text: 'Records remain in the lake', tone: 'warn' };
  return { text: 'Completed', tone: 'good' };
}

export function lakeProgress({ lake }: Erasure): string {
  const removed = `${plural(lake.rows, 'row')} removed from ${plural(lake.files, 'file')}`;
  return {
    none: 'Not mirrored',
    pending: 'Not started',
    kept: 'Not erased: maintenance is off',
    rewriting: `${removed} so far`,
    deleting: `${removed}; the old files await deletion`,
    erased: removed,
    incomplete: `${removed}; others may remain`,
  }[lake.state];
}
