/** An error that the user can fix. */
export class UsageError extends Error {}

/** Runs an example. If it fails, prints the message and exits: with 2 for a {@link UsageError}, otherwise with 1. */
export async function run(main: () => Promise<void>): Promise<void> {
  try {
    await main();
  } catch (error) {
    process.stderr.write(`${printable(error instanceof Error ? error.message : String(error))}\n`);
    // Exit immediately, because open clients would try to reconnect forever.
    process.exit(error instanceof UsageError ? 2 : 1);
  }
}

/** Writes a line. Control characters are removed, because file names and texts could control the terminal. */
export function say(text: string): void {
  process.stdout.write(`${printable(text)}\n`);
}

/** Replaces all control characters with spaces, including line breaks. */
export function singleLine(text: string): string {
  return text.replaceAll(/[\p{Cc}\p{Bidi_Control}]+/gu, ' ');
}

function printable(text: string): string {
  return text.split('\n').map(singleLine).join('\n');
}
