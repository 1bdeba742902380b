/** An error that is shown by its message alone, because the user can mend it. */
export class Complaint extends Error {}

/** Runs an example. If it fails, says why and exits: with 2 for a {@link Complaint}, otherwise with 1. */
export async function run(main: () => Promise<void>): Promise<void> {
  try {
    await main();
  } catch (error) {
    process.stderr.write(`${printable(error instanceof Error ? error.message : String(error))}\n`);
    // At once, because clients that are still open would look for their broker for ever.
    process.exit(error instanceof Complaint ? 2 : 1);
  }
}

/** Writes a line. Control characters are removed, because file names and texts could control the terminal. */
export function say(text: string): void {
  process.stdout.write(`${printable(text)}\n`);
}

/** Replaces all control characters with spaces, including line breaks. */
export function singleLine(text: string): string {
  return text.replaceAll(/\p{Cc}+/gu, ' ');
}

function printable(text: string): string {
  return text.split('\n').map(singleLine).join('\n');
}
