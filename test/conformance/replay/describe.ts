import type { Block, Instruction } from './program.ts';
import { plainStep } from './program.ts';

const USUAL: Record<string, unknown> = {
  ...plainStep(''),
  cancels: false,
  fails: false,
  ignoresTry: false,
  isBusy: false,
  varies: false,
};

/** A program as one line, without the fields that have their usual values. */
export function describeBlock(block: Block): string {
  return `{ ${block.map(describeInstruction).join('; ')} }`;
}

function describeInstruction({ do: kind, label, ...fields }: Instruction): string {
  const parts = Object.entries(fields).flatMap(([name, value]) => {
    if (value === undefined || JSON.stringify(value) === JSON.stringify(USUAL[name])) return [];
    if (name === 'branches') return (value as Block[]).map(describeBlock);
    if (name === 'body') return describeBlock(value as Block);
    if (name === 'catch' || name === 'finally') return `${name} ${describeBlock(value as Block)}`;
    return `${name}=${JSON.stringify(value)}`;
  });
  return [label === undefined ? kind : `${label}:${kind}`, ...parts].join(' ');
}
