/** Random inputs for the pure parts of the chat routes. Their values are those in which the languages differ. */
import { conversationOf } from '../../../src/client/chat/request.ts';
import { SeededRandom } from '../../support/random.ts';

export const TASK_ID = `${conversationOf('ann', 'c')}-${'0'.repeat(32)}`;
const NEXT_ID = `${conversationOf('ann', 'c')}-${'1'.repeat(32)}`;
const FOREIGN_ID = `${conversationOf('bob', 'c')}-${'0'.repeat(32)}`;

const TEXTS = ['a', 'b ', '', '😀', '\ud83d', '\ude00', 'é"\n'];
const VALUES = [undefined, null, 0, 1, true, false, '', '1', '\ud83d', 0.5, [], {}, [1], [true], { a: 1 }];
const OBJECTS = [{ a: true }, { a: null }, { a: { b: 1 } }, { a: { c: [0] } }, { a: { c: [false] } }];
/** These are written into the JSON text as they are. */
const NUMBERS = ['1.0', '-0', '1e2', '1e21', '9007199254740993', '0.10000000000000000001', 'NaN'];
const STATES = ['output-available', 'output-error', 'output-denied', 'approval-responded', 'input-available'];
const STEPS = ['', '', '', 'a', 'a/i', 'b'];

/** Draws the cases of one seed. */
export class Cases extends SeededRandom {
  one(...choices) {
    return choices[this.below(choices.length)];
  }

  /** The calls of a reply. An event has the number of its position, from 1. */
  calls() {
    const calls = [{ start: true }];
    const add = (event) => calls.push({ event, isForUser: this.chance(0.85) });
    for (let round = this.below(3); round >= 0; round--) {
      let output = this.some(7, () => this.output()).flat();
      for (let lost = this.one(0, 0, 1, 2); lost > 0; lost--) {
        const done = output.slice(0, this.below(output.length + 2));
        [{ attempt: {} }, ...done, ...this.some(2, () => this.step())].forEach(add);
        output = output.flatMap((event) => (this.chance(0.1) ? this.output() : [event]));
      }
      const repeated = ({ output }) => ({
        output: { ...output, repeated: output.step !== '' && this.chance(0.3) },
      });
      [...(this.chance(0.7) ? [{ attempt: {} }] : []), ...output.map(repeated)].forEach(add);
      if (this.chance(0.25)) {
        const number = add({ subtaskQuestion: { question: this.question() } });
        if (this.chance(0.8))
          calls.push({
            decide: number,
            decision: this.one(true, false, undefined, { approved: false, reason: 'No' }),
          });
        if (this.chance(0.8)) add({ subtaskQuestionClosed: { number } });
      }
      if (round === 0 && this.chance(0.6)) break;
      this.some(2, () => add({ question: this.question() }));
      if (this.chance(round > 0 ? 0.9 : 0.3)) add({ input: { content: this.answer() } });
      this.some(1, () => add(this.step()));
    }
    if (this.chance(0.75)) add(this.end());
    // A response may begin after some events. The other calls keep their numbers.
    const at = this.chance(0.6) ? 0 : this.below(calls.length);
    return calls.with(0, { event: { wait: {} }, isForUser: true }).with(at, { start: true });
  }

  /** A message as a page may send it back: with results and decisions, and with parts that differ. */
  copyOf(message) {
    const parts = message.parts.flatMap((part) => {
      if (this.chance(0.04))
        return this.one([], [part, part], [{ ...part, [this.one('id', 'text', 'rawInput')]: this.value() }]);
      if (part.toolCallId === undefined || this.chance(0.25)) return [part];
      const approval = { ...part.approval, approved: this.mostly(true, false), reason: this.maybe('No') };
      const outcome = {
        output: this.value(),
        errorText: this.maybe('Lost'),
        preliminary: this.rarely(true, 1),
      };
      const state = this.mostly('output-available', 'output-available', ...STATES);
      return [
        { ...part, ...outcome, state, approval: this.chance(0.6) ? this.mostly(approval) : part.approval },
      ];
    });
    return { ...message, id: this.chance(0.05) ? 'other' : message.id, parts };
  }

  /** The body of a POST. */
  body() {
    const messages = this.some(3, () => this.message());
    if (this.chance(0.6)) messages.push(this.message('user'));
    return {
      id: this.mostly(...Array(20).fill('c'), 'é', 'c\n'),
      trigger: this.mostly(undefined, 'submit-message', 'regenerate-message'),
      messageId: this.mostly(undefined, undefined, '', 'm', 'gone\ud83d', TASK_ID),
      messages: this.chance(0.85) ? this.mostly(messages) : this.one(null, undefined),
      message: this.maybe(messages.at(-1)),
      further: this.value(),
    };
  }

  private message(role = this.mostly('user', 'assistant', 'assistant', 'system')) {
    const id =
      role === 'assistant' ? this.one(TASK_ID, TASK_ID, FOREIGN_ID, 'own') : this.one('m', 'n\ud83d');
    const parts = this.some(3, () => (role === 'user' && this.chance(0.7) ? this.text() : this.part(role)));
    return { id: this.mostly(id), role, parts: this.mostly(parts), metadata: this.value(), other: 1 };
  }

  private text() {
    return { type: 'text', text: this.mostly(...TEXTS) };
  }

  private part(role: string) {
    const url = this.mostly('data:,a', 'HTTPS://a/\ud83d', 'http://a', 'httpſ://a', 'file:///a', '');
    const file = { url, mediaType: this.mostly('a/b'), providerReference: this.maybe({}) };
    const asker = this.one(TASK_ID, TASK_ID, TASK_ID, NEXT_ID, FOREIGN_ID);
    const id = this.mostly('own', `${asker}:${this.one(1, 2, 3, 3, '01', '٣', '1\n')}`, `${asker}:4`);
    const approval = this.mostly({
      id,
      approved: this.mostly(true, false),
      reason: this.maybe('', 'No\ud83d'),
    });
    const state = this.mostly(...STATES, 'approval-responded', 'output-other');
    const call = { toolCallId: this.mostly('c', id), state, approval, preliminary: this.rarely(true, 1) };
    const ofUser = [this.text(), { type: 'file', ...file }, { type: 'data-x', id: this.value(), data: 1 }];
    if (role === 'user' && this.chance(0.9)) return this.one(...ofUser);
    const other = { type: this.mostly('step-start', 'steering-message', 'reasoning-file'), ...file };
    return this.one(...ofUser, other, { type: 'tool-t', ...call }, { type: 'dynamic-tool', ...call });
  }

  /** The events of some chunks that belong together. */
  private output() {
    const step = this.one(...STEPS);
    return this.chunks().flatMap((chunk) => {
      if (typeof chunk === 'string') return [{ output: { text: chunk.toWellFormed(), step } }];
      const json = this.json({
        ...chunk,
        dedupeKeys: this.rarely(['k'], ['k', 'l'], [1], [true], [{}], 'k'),
      });
      const points = Array.from(json);
      const at = this.below(points.length);
      const pieces = [
        { text: points.slice(0, at).join('') },
        { text: points.slice(at).join(''), last: true },
      ];
      const texts = this.chance(0.1)
        ? pieces.map((one) => JSON.stringify({ type: 'chunk-piece', ...one }))
        : [json];
      return texts.map((text) => ({ output: { json: text, step } }));
    });
  }

  private chunks() {
    const providerMetadata = this.maybe(...OBJECTS);
    const messageMetadata = this.value();
    const whole = {
      url: 'u',
      mediaType: 'a/b',
      sourceId: 's',
      title: this.value(),
      kind: 'k',
      providerMetadata,
    };
    const kinds = ['file', 'reasoning-file', 'source-url', 'source-document', 'custom', 'steering-message'];
    const data = { id: this.one(undefined, 'd', 'd', 'e', 1, true, null), data: this.exact() ?? null };
    return this.one(
      () => this.block(),
      () => this.block(),
      () => this.toolCall(),
      () => this.toolCall(),
      () => this.toolCall(),
      () => this.some(3, () => this.one(...TEXTS)),
      () => [{ type: 'start-step' }],
      () => [{ type: this.one('start-step', 'start-step', 'reset-step', 'finish-step', 'other', 1) }],
      () => [{ type: this.one('data-x', 'data-y'), ...data, transient: this.maybe(true) }],
      () => [{ type: 'data-x', data: 'number:1e999', transient: true }],
      () => [{ type: this.one(...kinds), ...whole }],
      () => [{ type: 'start', messageId: this.maybe('own', ''), messageMetadata }],
      () => [
        { type: this.one('finish', 'message-metadata'), finishReason: this.maybe('length'), messageMetadata },
      ],
      () => [{ type: this.one('abort', 'error'), reason: this.value(), errorText: this.mostly('Own') }],
    )();
  }

  private block() {
    const type = this.one('text', 'reasoning');
    const id = this.chance(0.9) ? this.one('0', '1') : this.value();
    const delta = () => ({ type: `${type}-delta`, id, delta: this.mostly(...TEXTS) });
    const ends = () => ({ id, providerMetadata: this.maybe(...OBJECTS), citations: this.rarely([]) });
    const deltas = this.some(4, () => (this.chance(0.3) ? this.one(...TEXTS) : delta()));
    const chunks = [{ type: `${type}-start`, ...ends() }, ...deltas, { type: `${type}-end`, ...ends() }];
    return chunks.filter(() => this.chance(0.85));
  }

  private toolCall() {
    const toolCallId = this.chance(0.95) ? this.one('c', 'd', 'e', 'f') : this.one(1, true, null, '\ud83d');
    const chunk = (type: string, fields = {}) => ({
      type: `tool-${type}`,
      toolCallId,
      providerExecuted: this.rarely(true, false, 1),
      providerMetadata: this.maybe(...OBJECTS),
      toolMetadata: this.rarely({}),
      ...fields,
    });
    const named = { toolName: this.mostly('t', 'u'), dynamic: this.maybe(true), title: this.rarely('T') };
    const input = { ...named, input: this.exact(), inBrowser: this.maybe(true) };
    const deltas = this.some(3, () => chunk('input-delta', { inputTextDelta: this.mostly(...TEXTS) }));
    const approvalId = this.one('p', 'p', 'q', 'q', 1, true, undefined);
    const request = {
      approvalId,
      reason: this.maybe('Why'),
      signature: this.rarely('s'),
      approvalDescriptor: this.rarely({}),
    };
    const output = () => chunk('output-available', { output: this.exact(), preliminary: this.maybe(true) });
    return [
      [0.4, chunk('input-start', { ...named, inputEncoding: this.rarely('text') }), ...deltas],
      [0.85, chunk('input-available', input)],
      [0.05, chunk('input-error', { ...input, errorText: 'Invalid' })],
      [0.4, chunk('approval-question', { key: this.mostly('k', 'l'), reason: this.maybe('Why') })],
      [0.15, chunk('approval-request', request)],
      [
        0.1,
        chunk('approval-response', {
          approvalId,
          approved: this.mostly(true, false),
          reason: this.maybe('No'),
        }),
      ],
      [
        0.4,
        this.one(output(), output(), chunk('output-error', { errorText: 'Failed' }), chunk('output-denied')),
      ],
      [0.1, output()],
    ].flatMap(([probability, ...chunks]) => (this.chance(probability) ? chunks : []));
  }

  private question() {
    const approval = {
      type: 'tool-approval',
      tool: 't',
      toolCallId: this.mostly('k', 'l'),
      arguments: this.exact(),
    };
    const content = this.chance(0.85) ? { json: this.json(approval) } : { text: 'Why?' };
    return { content, openedNumber: this.one(0, 0, 1, 2) };
  }

  private answer() {
    const json = this.json({
      approved: this.mostly(true, false),
      reason: this.maybe('No'),
      other: this.exact(),
    });
    return this.one(
      { json: 'true' },
      { json: 'true' },
      { json: 'false' },
      { json: '1' },
      { text: ' true' },
      { json },
    );
  }

  private step() {
    return { step: { id: this.one('a', 'a/i', 'b'), name: 'tool:t', key: 'k', state: this.one(1, 1, 2, 3) } };
  }

  private end() {
    const outcome = `OUTCOME_${this.one('SUCCEEDED', 'SUCCEEDED', 'SUCCEEDED', 'FAILED', 'CANCELLED', 'EXPIRED')}`;
    const payload = this.one(Buffer.from(''), Buffer.from('\ufeffDone'), Buffer.from([0xf0, 0x9f, 0x41]));
    const contentType = this.one('text/plain', 'application/json', '');
    const result = { outcome, error: 'secret', payload: payload.toString('base64'), contentType };
    return { end: { result, incomplete: this.chance(0.1) } };
  }

  private json(value: object): string {
    return JSON.stringify(value).replaceAll(/"number:(.+?)"/g, '$1');
  }

  /** Any value, or a number for {@link json}. */
  private exact() {
    return this.chance(0.2) ? { n: `number:${this.one(...NUMBERS)}` } : this.value();
  }

  private value() {
    return this.one(...VALUES, ...OBJECTS);
  }

  private mostly(...valid) {
    return this.chance(0.98) ? this.one(...valid) : this.value();
  }

  private maybe(...valid) {
    return this.chance(0.65) ? undefined : this.chance(0.8) ? this.one(...valid) : this.value();
  }

  private rarely(...choices) {
    return this.chance(0.08) ? this.one(...choices) : undefined;
  }

  private some(most: number, draw) {
    return Array.from({ length: this.below(most + 1) }, draw);
  }
}
