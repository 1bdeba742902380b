/** The commands that messages suggest, quoted for a shell. */
import type { TaskName } from '../../core/task-name.ts';
import { visibleText } from '../../std/visible-text.ts';

/** The shell command that answers a question, with a placeholder for the answer. */
export function answerCommand({ mailbox, id }: TaskName, question: number): string {
  const operands = `${quoted(id)} <answer>`;
  const options = `--mailbox ${quoted(mailbox)} --question ${question}`;
  return `agenthub task answer ${id.startsWith('-') ? `${options} -- ${operands}` : `${operands} ${options}`}`;
}

/** The shell command `agenthub task <verb>` for a task. */
export function taskCommand(verb: 'why' | 'tree' | 'cancel' | 'wake', { mailbox, id }: TaskName): string {
  const option = `--mailbox ${quoted(mailbox)}`;
  return `agenthub task ${verb} ${id.startsWith('-') ? `${option} -- ${quoted(id)}` : `${quoted(id)} ${option}`}`;
}

/** A shell command with operands, which are not mistaken for options. */
export function commandWith(command: string, ...operands: string[]): string {
  const separator = operands.some((operand) => operand.startsWith('-')) ? ['--'] : [];
  return [command, ...separator, ...operands.map((operand) => quoted(operand))].join(' ');
}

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
