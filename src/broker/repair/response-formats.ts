/** Finds the tool calls in a model's response, in the formats that the adapters of all releases store. Pure. */

type Fields = Readonly<Record<string, unknown>>;

/** What a replay needs to know about a response. */
export interface ModelResponse {
  /** An output tool, which only carries the answer, does not count. A tool that the provider runs does. */
  readonly callsTool: boolean;
  /** Whether a later step is the adapter's check of the response, such as a guardrail. A new response needs a new check. */
  readonly isCheck?: (step: { name: string; key: string; succeeded: boolean }) => boolean;
}

/** The types of the parts with a tool call, such as `tool-call`, `mcp_call` and `server_tool_use`. */
const CALL_TYPE = /(call|tool_use|approval.request)$/;
/** The content of a LangChain message may repeat its `tool_calls` under these types. */
const LISTED_CALL_TYPES = new Set<unknown>(['tool_call', 'tool_use', 'function_call']);
/** A key such as `support/2`. A handler's own step may return the same format as the OpenAI Agents adapter. */
const OPENAI_KEY = /\/\d+$/;

/** Returns `undefined` for a result that no adapter has stored, or that does not tell whether a tool was called. */
export function readResponse(result: unknown, key: string): ModelResponse | undefined {
  const stored = fieldsOf(result);
  return ofAiSdk(stored) ?? ofPydanticAi(stored) ?? ofLangChain(stored) ?? ofOpenAiAgents(stored, key);
}

function ofAiSdk(stored: Fields): ModelResponse | undefined {
  const {
    content,
    parts = content,
    response,
  } = stored['$type'] === 'noted' ? fieldsOf(stored['value']) : stored;
  const { id, timestamp } = fieldsOf(response);
  if (typeof id !== 'string' || fieldsOf(timestamp)['$type'] !== 'date') return undefined;
  return {
    callsTool: itemsOf(parts).some(isCall),
    isCheck: ({ name, key }) => name === 'output' && id !== '' && key.endsWith(id),
  };
}

function ofPydanticAi(stored: Fields): ModelResponse | undefined {
  // A streamed request may wrap its response.
  const { kind, parts } = fieldsOf(stored['response'] ?? stored);
  if (kind !== 'response' || !Array.isArray(parts)) return undefined;
  const calls = itemsOf(parts).filter(isCall);
  const names = calls.map((call) => textOf(call['tool_name']));
  const listed = fieldsOf(stored['$pydantic_ai'])['output_tools'];
  // Without the list, the framework's default name may also be that of an output function.
  if (!listed && calls.length > 0 && names.every((name) => name.startsWith('final_result'))) return undefined;
  const outputTools = new Set<unknown>(Array.isArray(listed) ? listed : []);
  const callId = textOf(calls[0]?.['tool_call_id']);
  return {
    callsTool: names.some((name) => !outputTools.has(name)),
    // After a text, the step may be an output function. That step keeps its key, so only its success is a risk.
    isCheck: ({ name, key, succeeded }) =>
      /^(rejected:)?output$/.test(name) &&
      (callId ? key.endsWith(`/${callId}`) : key.endsWith('/text') && !succeeded),
  };
}

function ofLangChain({ response }: Fields): ModelResponse | undefined {
  const { $: tag, value } = fieldsOf(response);
  if (tag !== 'ModelResponse') return undefined;
  const messages = itemsOf(fieldsOf(value)['result']).map((message) => fieldsOf(message['value']));
  const calls = messages.flatMap((message) => itemsOf(message['tool_calls']));
  // Only an output tool has its result in the model's step.
  const results = messages.filter(({ type }) => type === 'tool');
  const parts = messages.flatMap(({ content }) => itemsOf(content));
  return {
    callsTool:
      calls.length > results.length ||
      parts.some((part) => isCall(part) && !LISTED_CALL_TYPES.has(part['type'])),
    isCheck: ({ name }) => name.startsWith('after_model:'),
  };
}

function ofOpenAiAgents({ id, output }: Fields, modelKey: string): ModelResponse | undefined {
  if (typeof id !== 'string' || !Array.isArray(output) || !OPENAI_KEY.test(modelKey)) return undefined;
  return {
    callsTool: itemsOf(output).some(isCall),
    isCheck: ({ name, key }) => name.startsWith('guardrail:') && OPENAI_KEY.test(key),
  };
}

function isCall(part: Fields): boolean {
  return CALL_TYPE.test(textOf(part['type'] ?? part['part_kind']));
}

function fieldsOf(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? (value as Fields) : {};
}

function itemsOf(value: unknown): Fields[] {
  return Array.isArray(value) ? value.map(fieldsOf) : [];
}

function textOf(value: unknown): string {
  return typeof value === 'string' ? value : '';
}
