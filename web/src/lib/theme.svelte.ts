import { MediaQuery } from 'svelte/reactivity';

const THEMES = ['system', 'light', 'dark'] as const;
type Theme = (typeof THEMES)[number];

const STORAGE_KEY = 'queen.theme';
const systemIsDark = new MediaQuery('prefers-color-scheme: dark');
const stored = THEMES.find((name) => name === localStorage.getItem(STORAGE_KEY)) ?? 'system';
let choice = $state(stored);

document.documentElement.dataset.theme = stored;

export const theme = {
  get choice() {
    return choice;
  },

  set choice(name: Theme) {
    localStorage.setItem(STORAGE_KEY, name);
    document.documentElement.dataset.theme = choice = name;
  },

  get isDark() {
    return choice === 'system' ? systemIsDark.current : choice === 'dark';
  },
};
