/** The classes of styles/tokens.css that set --tone and --tone-soft. */
export type Tone = 'neutral' | 'accent' | 'good' | 'warn' | 'bad';
