import { convertToModelMessages, generateId, streamText, type UIMessage } from 'ai';
import { assistant } from '@/lib/assistant';
import { saveMessage } from '@/lib/store';

export async function POST(request: Request) {
  const { id, messages, ...body } = await request.json();
  saveMessage({ chatId: id, message: messages[messages.length - 1] });
  const settings = { ...assistant(body.language), messages: await convertToModelMessages(messages) };
  const result = streamText({ ...settings, abortSignal: request.signal });
  return result.toUIMessageStreamResponse<UIMessage>({
    originalMessages: messages,
    generateMessageId: generateId,
    sendSources: true,
    onFinish: ({ responseMessage }) => saveMessage({ chatId: id, message: responseMessage }),
  });
}
