import { visibleText } from './visible-text.ts';

/** Quotes a word for a shell. Publishers choose ids and mailboxes, and the user pastes the command. */
export function quoted(word: string, platform = process.platform): string {
  // As it is printed, such a word would name another task.
  if (word.includes('\n') || visibleText(word) !== word)
    return platform === 'win32' ? '<name>' : quotedAsBytes(word);
  if (platform === 'win32') return quotedForWindows(word);
  return /^[\w@%+:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

function quotedAsBytes(word: string): string {
  const octal = (byte: number): string => `\\${byte.toString(8).padStart(3, '0')}`;
  return `$'${word.replaceAll(/[^\w:.-]+/g, (part) => Array.from(Buffer.from(part), octal).join(''))}'`;
}

/** cmd.exe and PowerShell share only double quotes, and no way to escape within them. Other words get a placeholder. */
function quotedForWindows(word: string): string {
  if (/^[\w+:./-]+$/.test(word)) return word;
  return /["“”„$`%!\p{Cc}]|\\$/u.test(word) ? '<name>' : `"${word}"`;
}
