import type { MessageStatus } from '../../api/messages';
import type { Tone } from '../../ui/tone';

export const STATUSES: Record<MessageStatus, { text: string; tone: Tone }> = {
  pending: { text: 'Pending', tone: 'neutral' },
  processing: { text: 'Leased', tone: 'accent' },
  completed: { text: 'Consumed', tone: 'good' },
  dead_letter: { text: 'Dead letter', tone: 'bad' },
};
