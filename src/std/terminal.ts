import pc from 'picocolors';
import { visibleText } from './visible-text.ts';

/** An output stream, which may be a terminal. */
export interface Screen {
  readonly isTTY?: boolean;
  readonly columns?: number;
  readonly rows?: number;
  write(chunk: string | Uint8Array): unknown;
}

/** Functions that colour text. */
export type Colors = ReturnType<typeof pc.createColors>;

/** The colours for a stream. They are disabled if it is not a terminal, or if NO_COLOR is set. */
export function colorsOf(screen: Screen): Colors {
  return pc.createColors(screen.isTTY === true && pc.isColorSupported);
}

/** Replaces control characters with a space, so that untrusted text can't send escape sequences to the terminal. */
export function withoutControls(text: string): string {
  // eslint-disable-next-line no-control-regex
  return text.replaceAll(/[\u0000-\u0008\u000b-\u001f\u007f-\u009f]+/g, ' ');
}

/** Untrusted text for people: it is {@link withoutControls}, and no invisible character hides in it or reorders it. */
export function printable(text: string): string {
  return visibleText(withoutControls(text));
}

/** {@link printable} text on one line. */
export function singleLine(text: string): string {
  return printable(text).replaceAll(/[\t\n]/g, ' ');
}

/** The default mark of {@link continued}. */
export const CONTINUATION = '  | ';

/** {@link printable} text with a mark before each line but the first, so that none can pass for a line of ours. */
export function continued(text: string, mark = CONTINUATION): string {
  return printable(text).replaceAll('\n', `\n${mark}`);
}

/** Escapes the controls and invisible characters that `JSON.stringify` leaves in strings. The values stay the same. */
export function printableJson(json: string): string {
  return visibleText(json, (character) =>
    character.replaceAll(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`),
  );
}
