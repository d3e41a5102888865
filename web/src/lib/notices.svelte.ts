// The confirmation that appears briefly after a change.

export const notice = $state({ text: '', serial: 0 });

export function notify(text: string) {
  notice.text = text;
  notice.serial++;
}
