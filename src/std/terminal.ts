import pc from 'picocolors';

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
export function printable(text: string): string {
  // eslint-disable-next-line no-control-regex
  return text.replaceAll(/[\u0000-\u0008\u000b-\u001f\u007f-\u009f]+/g, ' ');
}

/** Escapes the control characters that `JSON.stringify` leaves in strings: DEL and C1. The values stay the same. */
export function printableJson(json: string): string {
  return json.replaceAll(/[\u007f-\u009f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);
}
