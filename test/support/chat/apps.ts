/** Chat apps as they are written for the AI SDK. Each runs with and without AgentHub. */
import {
  convertToModelMessages,
  createAgentUIStreamResponse,
  createUIMessageStream,
  createUIMessageStreamResponse,
  dynamicTool,
  generateText,
  isStepCount,
  jsonSchema,
  smoothStream,
  streamText,
  ToolLoopAgent,
} from 'ai';

const inputSchema = jsonSchema({ type: 'object' });
const providerMetadata = { mock: { signature: 's' } };
const tool = (execute, more = {}) => ({ inputSchema, execute, ...more });
const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** The parts of a text or a reasoning, with one delta for each word. */
export const say = (text: string, type = 'text', end = {}) => [
  { type: `${type}-start`, id: '0' },
  ...text.split(/(?<= )/).map((delta) => ({ type: `${type}-delta`, id: '0', delta })),
  { type: `${type}-end`, id: '0', ...end },
];

/** The parts of a tool call. */
export const use = (toolName: string, toolCallId = `call-${toolName}`, more = {}) => [
  { type: 'tool-input-start', id: toolCallId, toolName, ...more },
  { type: 'tool-input-delta', id: toolCallId, delta: '{"n":1}' },
  { type: 'tool-input-end', id: toolCallId },
  { type: 'tool-call', toolCallId, toolName, input: '{"n":1}', ...more },
];

/** Gives the responses in turn. After them, it repeats the results of the last tool calls. */
export function scripted(...responses) {
  function partsFor(prompt) {
    const turn = prompt.filter(({ role }) => role === 'assistant').length;
    const results = () =>
      prompt.at(-1).content.flatMap(({ output }) => output?.reason ?? output?.value ?? []);
    const parts = responses[turn] ?? say(`Got ${JSON.stringify(results().sort())}`);
    const unified = parts.some((part) => part.type === 'tool-call' && !part.providerExecuted)
      ? 'tool-calls'
      : 'length';
    const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };
    return [...parts, { type: 'finish', finishReason: { unified }, usage }];
  }
  return {
    specificationVersion: 'v4',
    provider: 'mock',
    modelId: 'mock',
    supportedUrls: {},
    doStream: ({ prompt }) => Promise.resolve({ stream: ReadableStream.from(partsFor(prompt)) }),
    doGenerate({ prompt }) {
      const parts = partsFor(prompt);
      const text = parts.map(({ type, delta }) => (type === 'text-delta' ? delta : '')).join('');
      const calls = parts.filter(({ type }) => type === 'tool-call');
      return Promise.resolve({ ...parts.at(-1), content: [{ type: 'text', text }, ...calls], warnings: [] });
    },
  };
}

/** Replaces the digits in the text. */
export const redact = () =>
  new TransformStream({
    transform: (part, out) =>
      out.enqueue(part.type === 'text-delta' ? { ...part, text: part.text.replace(/\d/g, '*') } : part),
  });

const stream = async ({ adapt, messages }, settings) =>
  streamText(
    adapt({
      messages: await convertToModelMessages(messages),
      stopWhen: isStepCount(9),
      onError() {},
      ...settings,
    }),
  );
const written = (execute) =>
  createUIMessageStreamResponse({ stream: createUIMessageStream({ execute, generateId: () => 'a1' }) });
const generateMessageId = () => 'a1';

/**
 * An app gets `adapt` for the settings of its agents, `step` for its own effects, and the page's `messages`. The page approves
 * `refund`, denies `delete`, and runs `locate`.
 */
export const APPS = {
  async 'every kind of part'(app) {
    const model = scripted(
      [
        ...say('Hm, so', 'reasoning', { providerMetadata }),
        ...use('search', 'call-0', { providerExecuted: true, dynamic: true }),
        { type: 'tool-result', toolCallId: 'call-0', toolName: 'search', result: [1], dynamic: true },
        ...use('weather'),
        ...use('broken'),
        ...use('unknown'),
      ],
      [
        { type: 'source', sourceType: 'url', id: 's', url: 'https://example.com/', title: 'Example' },
        { type: 'source', sourceType: 'document', id: 'd', mediaType: 'text/plain', title: 'Notes' },
        { type: 'file', mediaType: 'image/png', data: { type: 'data', data: 'AAAA'.repeat(100_000) } },
        { type: 'custom', kind: 'mock.note', providerMetadata },
        ...say('Sunny 😀 today', 'text', { providerMetadata }),
      ],
    );
    const tools = {
      weather: tool(
        async function* () {
          yield 'looking';
          yield { degrees: 21, at: new Date(0) };
        },
        { title: 'Weather' },
      ),
      broken: dynamicTool(tool(() => Promise.reject(new Error('no luck')))),
    };
    return (await stream(app, { model, tools })).toUIMessageStreamResponse({
      sendSources: true,
      generateMessageId,
      messageMetadata: ({ part }) =>
        part.type === 'text-delta' ? undefined : { seen: { [part.type]: true } },
    });
  },

  async 'approvals beside other tools, with a slow transform'(app) {
    const model = scripted([
      ...say('Code 47 is fine. '),
      ...use('look'),
      ...use('refund'),
      ...use('delete'),
      ...use('locate'),
    ]);
    const tools = {
      look: tool(() => 'seen'),
      refund: tool(() => 'R-1'),
      delete: tool(() => 'gone'),
      locate: { inputSchema },
    };
    const toolApproval = {
      refund: { type: 'user-approval', reason: 'It costs money.' },
      delete: 'user-approval',
    };
    const experimental_transform = [redact, smoothStream({ delayInMs: 2 })];
    const result = await stream(app, { model, tools, toolApproval, experimental_transform });
    return result.toUIMessageStreamResponse({ generateMessageId, originalMessages: app.messages });
  },

  'data from the handler, its steps and concurrent tools': (app) =>
    written(async ({ writer }) => {
      const verdict = await generateText(app.adapt({ model: scripted(say('RISK')), prompt: 'Screen it.' }));
      writer.write({ type: 'start', messageMetadata: { risk: verdict.text.length } });
      if (app.messages.length === 1) {
        await app.step('load', () => writer.write({ type: 'data-log', data: 'loaded' }));
        writer.write({ type: 'data-log', data: 'between' });
        await app.step('count', () => 1);
      }
      const writing = (id, ms) =>
        tool(async () => {
          writer.write({ type: 'data-card', id, data: 'loading' });
          await pause(ms);
          writer.write({ type: 'data-progress', data: id, transient: true });
          writer.write({ type: 'data-log', data: id });
          writer.write({ type: 'data-card', id, data: 'done' });
          return id;
        });
      const model = scripted([...use('fast'), ...use('slow')], [...say('Now pay. '), ...use('refund')]);
      const tools = { fast: writing('fast', 0), slow: writing('slow', 40), refund: tool(() => 'R-1') };
      const result = await stream(app, { model, tools, toolApproval: { refund: 'user-approval' } });
      writer.merge(result.toUIMessageStream({ sendStart: false }));
    }),

  'an agent that hides its reasoning, and an inner agent that writes to the page': (app) =>
    written(async ({ writer }) => {
      const research = tool(async () => {
        const inner = streamText(app.adapt({ model: scripted(say('Inner notes')), prompt: 'Go.' }));
        writer.merge(inner.toUIMessageStream({ sendStart: false, sendFinish: false }));
        return inner.text;
      });
      const model = scripted(
        [...say('Secret 1', 'reasoning'), ...say('PIN 1234 '), ...use('research', 'call-0')],
        use('research', 'call-0'),
        say('Done 2'),
      );
      const agent = new ToolLoopAgent(app.adapt({ model, tools: { research } }));
      const result = await agent.stream({ prompt: 'Hi', experimental_transform: redact });
      writer.merge(result.toUIMessageStream({ sendReasoning: false }));
    }),

  'two rounds of tools in the browser': ({ adapt, messages }) =>
    createAgentUIStreamResponse({
      agent: new ToolLoopAgent(
        adapt({
          model: scripted(use('locate', 'b1'), [...say('Again. '), ...use('locate', 'b2')]),
          tools: { locate: { inputSchema } },
        }),
      ),
      uiMessages: messages,
      generateMessageId,
    }),
};
