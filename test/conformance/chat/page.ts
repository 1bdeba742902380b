import type { ChatState, UIMessage } from 'ai';
import {
  AbstractChat,
  DefaultChatTransport,
  isToolUIPart,
  lastAssistantMessageIsCompleteWithApprovalResponses,
} from 'ai';

export const API = 'http://back-end.test/api/chat/';

/** The class behind `useChat`, without React. */
export class Page extends AbstractChat<UIMessage> {
  constructor(fetch, id = 'chat-1', messages: UIMessage[] = [], { transport: sending, ...init } = {}) {
    const state: ChatState<UIMessage> = {
      status: 'ready',
      error: undefined,
      messages,
      pushMessage: (message) => (state.messages = [...state.messages, structuredClone(message)]),
      popMessage: () => (state.messages = state.messages.slice(0, -1)),
      replaceMessage: (index, message) =>
        (state.messages = state.messages.with(index, structuredClone(message))),
      snapshot: (value) => structuredClone(value),
    };
    const transport = new DefaultChatTransport({ api: API, fetch, ...sending });
    super({
      id,
      state,
      transport,
      sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
      ...init,
    });
  }

  /** The parts of the last answer. */
  get answer(): string[] {
    return this.lastMessage?.role === 'assistant' ? partsOf(this.lastMessage) : [];
  }

  get turnState(): string | undefined {
    return this.lastMessage?.metadata?.state;
  }

  /** Presses a button of the open approval. */
  decide(approved: boolean, reason?: string) {
    const { approval } = this.lastMessage!.parts.find((part) => part.state === 'approval-requested');
    return this.addToolApprovalResponse({ id: approval.id, approved, reason });
  }
}

/** The texts of a message, and its tool calls as `<type> <input> <state>`. */
export function partsOf({ parts }: UIMessage): string[] {
  return parts.map((part) =>
    isToolUIPart(part) ? `${part.type} ${JSON.stringify(part.input)} ${part.state}` : part.text,
  );
}
