/** People copy the examples. Without the recommended defaults, a copy can repeat a payment after a deployment. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';

const ROOT = join(import.meta.dirname, '../..');
const PAGES = ['README.md', 'docs/**/*.md', '{examples,packages/*}/README.md'];
const PROGRAMS = ['examples/**/*.{go,patch,py,ts}'];
const BLOCK = /^ *```(?:diff|go|python|tsx?)\n.*?^ *```/gms;

const REGISTERS_HANDLER = /\.(?:[wW]ork|handler)\(|agenthub\.run\((?!app\b)|\bApp\(/;
const DURABLE_CALLS = [
  /\b(?:job|context|current_job\(\))\.(?:step|ask|receive|sleep|request|publish|cleanup)\b/,
  // A destructured context in TypeScript.
  /\{[\w\s,]*\b(?:step|ask|receive|sleep|request|publish|cleanup)\b[\w\s,]*\}(?:\) =>|: TaskContext| = context)/,
  /\bagenthub\.(?:Step|Ask|Receive)|\btask\.(?:Sleep|Request|Publish|Cleanup)/,
  // Adapters, and the turns of chats.
  /agenthub\.frameworks|\b(?:durable|read_turn)\(/,
];
const RECOMMENDED_DEFAULTS = /\bdefaults(?:=|: )["']0\.5["']/i;

/** A code block or a program. */
interface Example {
  readonly name: string;
  readonly code: string;
}

test.each([
  ['durable handler in the manual', filesOf(PAGES).flatMap(blocksOf).filter(hasDurableHandler)],
  ['durable handler in the examples', filesOf(PROGRAMS).filter(hasDurableHandler)],
  [
    'worker in the READMEs and the first pages',
    filesOf(['README.md', 'packages/*/README.md', 'docs/start/*.md']).flatMap(blocksOf).filter(hasHandler),
  ],
])('every %s shows the recommended defaults', (_kind, examples) => {
  expect(examples.length).toBeGreaterThan(5);
  expect(examples.filter(({ code }) => !RECOMMENDED_DEFAULTS.test(code)).map(({ name }) => name)).toEqual([]);
});

function filesOf(patterns: string[]): Example[] {
  return globSync(patterns, { cwd: ROOT, exclude: ['**/node_modules'] }).map((name) => ({
    name,
    code: readFileSync(join(ROOT, name), 'utf8'),
  }));
}

function blocksOf(page: Example): Example[] {
  return [...page.code.matchAll(BLOCK)].map(({ 0: code, index }) => ({
    name: `${page.name}:${page.code.slice(0, index).split('\n').length}`,
    code,
  }));
}

function hasHandler({ code }: Example): boolean {
  return REGISTERS_HANDLER.test(code);
}

function hasDurableHandler(example: Example): boolean {
  return hasHandler(example) && DURABLE_CALLS.some((call) => call.test(example.code));
}
