import type { UIMessage, UIMessageChunk } from 'ai';
import { DefaultChatTransport } from 'ai';

/** The state of the latest turn. It is `idle` before its response, at an approval, and after its success. */
export type TurnState = 'idle' | 'running' | 'waiting' | 'stopped' | 'failed';

/** The back end has lost its broker, so the turn may still run. */
const UNAVAILABLE = 'The assistant is not available. Try again later.';

/** Reports the state of the turn, because `useChat` does not tell a stopped answer from a finished one. */
export class TurnTransport extends DefaultChatTransport<UIMessage> {
  private readonly onState: (state: TurnState) => void;

  constructor(api: string, onState: (state: TurnState) => void) {
    super({ api });
    this.onState = onState;
  }

  override sendMessages(options: Parameters<DefaultChatTransport<UIMessage>['sendMessages']>[0]) {
    if (options.messages.at(-1)?.role === 'user') this.onState('idle');
    return super.sendMessages(options);
  }

  protected override processResponseStream(body: ReadableStream<Uint8Array>): ReadableStream<UIMessageChunk> {
    this.onState('running');
    const watcher = new TransformStream<UIMessageChunk, UIMessageChunk>({
      transform: (chunk, out) => {
        const state = stateAfter(chunk);
        if (state) this.onState(state);
        out.enqueue(chunk);
      },
    });
    return super.processResponseStream(body).pipeThrough(watcher);
  }
}

function stateAfter(chunk: UIMessageChunk): TurnState | undefined {
  if (chunk.type === 'data-turn') return (chunk.data as { state: TurnState }).state;
  if (chunk.type === 'finish') return 'idle';
  if (chunk.type === 'abort') return 'stopped';
  return chunk.type === 'error' && chunk.errorText !== UNAVAILABLE ? 'failed' : undefined;
}
