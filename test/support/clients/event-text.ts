import type { StreamEvent } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';

/** An event as one line without times, such as `attempt 1`, `output hello` or `end SUCCEEDED done`. */
export function eventText({ event }: StreamEvent): string {
  switch (event.case) {
    case 'output':
      return `output ${contentText(event.value)}`;
    case 'attempt':
      return `attempt ${event.value.attempt}`;
    case 'question':
      return `question ${contentText(event.value.content)}`;
    case 'input':
      return `input ${event.value.id} ${contentText(event.value.content)}`;
    case 'end': {
      const { result, incomplete } = event.value;
      const outcome = Object.entries(Outcome).find(([, value]) => value === result?.outcome)?.[0];
      const payload = Buffer.from(result?.payload ?? []).toString();
      return ['end', outcome, payload, incomplete && '(incomplete)'].filter(Boolean).join(' ');
    }
    default:
      return 'unknown';
  }
}

/** The text, JSON text or UTF-8 bytes of a content; empty if there is none. */
export function contentText(content: Content | undefined): string {
  return Buffer.from(content?.value.value ?? '').toString();
}

/** The fields of a `Content` with this text. */
export function textContent(value: string) {
  return { value: { case: 'text' as const, value } };
}
