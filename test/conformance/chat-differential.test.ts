// @own-process for its top-level await
/** Back ends in both languages can serve the same chat, so their pure parts must agree on every input. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { fromJson } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { withBrowserResults } from '../../src/client/chat/parts/browser-results.ts';
import { PartsReply } from '../../src/client/chat/parts/parts-reply.ts';
import { parsePost, Refusal } from '../../src/client/chat/request.ts';
import { TextReply } from '../../src/client/chat/text-reply.ts';
import { encodeTurn } from '../../src/client/chat/turn.ts';
import { streamEventOf } from '../../src/client/tasks/stream-event.ts';
import { StreamEventSchema } from '../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { preparePython } from '../support/clients/python.ts';
import { Cases, TASK_ID } from './chat/random-cases.ts';

const FIRST_SEED = Number(process.env.PROPERTY_SEED ?? 1);
const SEEDS = Number(process.env.CHAT_SEEDS ?? 40);
const PROGRAM = join(import.meta.dirname, '../support/programs/chat_core.py');

const python = await preparePython();
const errorText = ({ error }) => `shown: ${error}`;
const plain = (value: unknown) => JSON.parse(JSON.stringify(value ?? null));

const RUNS = {
  reply({ taskId, hasParts, hasErrorText, base, shown, calls }) {
    const options = { base, shown, errorText: hasErrorText ? errorText : undefined };
    const reply = hasParts ? new PartsReply(taskId, options) : new TextReply(taskId, errorText);
    const chunks = calls.map(({ start, decide, decision, event, isForUser }, index) => {
      if (start) return reply.start();
      if (decide) return reply.decide(decide, decision);
      return reply.add(streamEventOf(fromJson(StreamEventSchema, event), index + 1, undefined)!, isForUser);
    });
    chunks.push(reply.finish());
    const { message, end = null, finishReason = null } = hasParts ? reply : {};
    return hasParts ? { chunks, message, end, finishReason } : { chunks };
  },
  request({ user, body, hasParts }) {
    const post = parsePost(user, body, 'nonce', hasParts);
    const { kind, taskId, conversation, turn } = post;
    const own = kind === 'new' ? [post.unusedId, post.replaces] : [post.shown, [...post.decisions]];
    return [
      kind,
      taskId,
      conversation,
      turn.text,
      turn.messages,
      JSON.parse(String(encodeTurn(turn))),
      ...own,
    ];
  },
  results: ({ stored, shown }) => withBrowserResults(stored, shown),
};

function outcomeOf(input) {
  try {
    return plain(RUNS[input.kind](plain(input)));
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    return { status: error.status, error: error.message };
  }
}

/** Returns the outcomes. */
function expectEqualOutcomes(draw: (random: Cases) => object[]) {
  const seeds = Array.from({ length: SEEDS }, (_, index) => FIRST_SEED + index);
  const inputs = seeds.flatMap((seed) => draw(new Cases(seed)));
  const options = { env: python.env, encoding: 'utf8', maxBuffer: Infinity } as const;
  const input = inputs.map((one) => JSON.stringify(one)).join('\n');
  const lines = execFileSync(python.path, [PROGRAM], { ...options, input }).split('\n');
  return inputs.map((one, index) => {
    const outcome = outcomeOf(one);
    const inPython = JSON.parse(lines[index]);
    // `expect` is too slow for all cases.
    if (!isDeepStrictEqual(inPython, outcome)) expect([one, inPython]).toStrictEqual([one, outcome]);
    return outcome;
  });
}

function replyOf(random: Cases, fields = {}) {
  const calls = random.calls();
  return {
    kind: 'reply',
    taskId: TASK_ID,
    hasParts: true,
    hasErrorText: random.chance(0.5),
    calls,
    ...fields,
  };
}

test('equal events give equal chunks and messages', () => {
  const outcomes = expectEqualOutcomes((random) => {
    const first = replyOf(random);
    const earlier = outcomeOf({
      ...first,
      calls: first.calls.slice(0, random.below(first.calls.length) + 1),
    });
    const base = outcomeOf(first).message;
    return [
      first,
      { ...first, hasParts: false },
      { ...first, shown: earlier.message },
      { ...first, shown: random.copyOf(earlier.message) },
      replyOf(random, { base, shown: random.one(undefined, base, random.copyOf(base)) }),
    ];
  });
  const types = new Set(outcomes.flatMap(({ chunks }) => chunks.flat().map(({ type }) => type)));
  expect([...types]).toEqual(
    expect.arrayContaining([
      'reset-step',
      'reasoning-delta',
      'tool-input-delta',
      'tool-output-denied',
      'data-turn',
    ]),
  );
});

test('equal requests give equal ids, payloads and refusals', () => {
  const outcomes = expectEqualOutcomes((random) =>
    Array.from({ length: 12 }, () => ({
      kind: 'request',
      user: random.chance(0.9) ? 'ann' : 'é\ud83d',
      body: random.body(),
      hasParts: random.chance(0.7),
    })),
  );
  expect(new Set(outcomes.map((one) => one.status ?? one[0]))).toEqual(
    new Set(['new', 'continue', 400, 404]),
  );
});

test("equal results of the browser's tools give equal messages and refusals", () => {
  const outcomes = expectEqualOutcomes((random) => {
    const stored = outcomeOf(replyOf(random)).message;
    return Array.from({ length: 6 }, () => ({ kind: 'results', stored, shown: random.copyOf(stored) }));
  });
  expect(new Set(outcomes.map((one) => one?.status ?? one?.role))).toEqual(
    new Set([undefined, 400, 'assistant']),
  );
});
