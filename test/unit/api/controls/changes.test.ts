import { describe, expect, test } from '@jest/globals';
import {
  MAX_IN_NAMESPACES,
  MAX_PER_NAMESPACE,
  withLimits,
  withPause,
} from '../../../../src/api/controls/changes.ts';
import { checkGlob, checkPausable, normalizeLimits } from '../../../../src/api/controls/checks.ts';
import type { Controls } from '../../../../src/wire/documents/controls-document.ts';
import { readControls, writeControls } from '../../../../src/wire/documents/controls-document.ts';

const NONE: Controls = new Map();

function full(...namespaces: string[]): Controls {
  const paused = Array.from({ length: MAX_PER_NAMESPACE }, (_, index) => `agent-${index}`);
  return new Map(namespaces.map((namespace) => [namespace, { paused, throttles: [] }]));
}

describe('changes of pauses and throttles', () => {
  test('a repeated change returns the same object, and undoing all changes leaves nothing', () => {
    const controls = withLimits(withPause(NONE, 'acme', 'a', true), 'acme', 'b*', ['5']);
    expect(withPause(controls, 'acme', 'a', true)).toBe(controls);
    expect(withPause(controls, '', 'a', false)).toBe(controls);
    expect(withLimits(controls, 'acme', 'b*', ['5'])).toBe(controls);
    expect(readControls(writeControls(controls))).toEqual(controls);
    expect(withLimits(withPause(controls, 'acme', 'a', false), 'acme', 'b*', []).size).toBe(0);
  });

  test('a full namespace refuses additions, but allows removals and replacements', () => {
    expect(() => withPause(full(''), '', 'more', true)).toThrow(/a namespace can have at most 250/);
    const controls = withLimits(withPause(full(''), '', 'agent-0', false), '', 'a', ['1']);
    expect(withLimits(controls, '', 'a', ['2']).get('')!.throttles).toEqual([
      { mailboxes: 'a', limits: ['2'] },
    ]);
  });

  test('throttles never prevent a pause', () => {
    let controls = NONE;
    for (let index = 0; index < MAX_PER_NAMESPACE; index++)
      controls = withLimits(controls, '', `a${index}`, ['1']);
    expect(() => withLimits(controls, '', 'more', ['1'])).toThrow(/at most 250 throttles.*per key/);
    expect(withPause(controls, '', 'a', true).get('')!.paused).toEqual(['a']);
  });

  test('full namespaces do not prevent a pause in the default namespace', () => {
    const controls = full(
      ...Array.from({ length: MAX_IN_NAMESPACES / MAX_PER_NAMESPACE }, (_, at) => `n${at}`),
    );
    expect(() => withPause(controls, 'more', 'a', true)).toThrow(/all namespaces together/);
    expect(withPause(controls, '', 'a', true).get('')!.paused).toEqual(['a']);
  });
});

describe('checks of pauses and throttles', () => {
  test.each([
    ['', /must not be empty/],
    ['*', /set a throttle of 0/],
    ['reply:planner', /never held/],
    ['dead:planner', /never held/],
    ['type:ocr~2', /use type:ocr$/],
    ['a\nb', /control characters/],
  ])('the mailbox %j can not be paused', (mailbox, message) => {
    expect(() => checkPausable(mailbox)).toThrow(message);
  });

  test.each(['*', 'type:*', 'type:gpt-?', 'two words', 'a=b'])('%j is a valid glob', (glob) => {
    expect(() => checkGlob(glob)).not.toThrow();
  });

  test('limits are stored in their shortest form, once each', () => {
    expect(normalizeLimits([' 05', '60 / minute', '60/60s', '0'])).toEqual(['5', '60/1m', '0']);
  });

  test.each([
    [[]],
    [['']],
    [['many']],
    [['-1']],
    [['0/1m']],
    [['1/2d']],
    [['a=5']],
    [['1', '2', '3', '4', '5']],
  ])('the limits %j are refused with advice', (limits) => {
    expect(() => normalizeLimits(limits)).toThrow(/^limits: .*such as 60\/1m/);
  });
});
