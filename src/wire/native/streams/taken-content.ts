import { create } from '@bufbuild/protobuf';
import type { WaitEnded } from '../../gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../gen/agenthub/v1/task_pb.ts';

/** Marks a text as JSON. Other content is unchanged. */
export function textAsJson(content: Content): Content {
  const { value } = content;
  return value.case === 'text'
    ? create(ContentSchema, { value: { case: 'json', value: value.value } })
    : content;
}

/** The content of the input with this event number, as the wait has taken it. */
export function takenContent(
  { jsonInputNumbers }: Pick<WaitEnded, 'jsonInputNumbers'>,
  number: number,
  content: Content | undefined,
): Content | undefined {
  return content && jsonInputNumbers.includes(number) ? textAsJson(content) : content;
}
