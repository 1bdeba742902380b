/** The commands that messages suggest, quoted for a shell. */
import { quoted } from '../std/shell-word.ts';
import type { TaskName } from './task-name.ts';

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
