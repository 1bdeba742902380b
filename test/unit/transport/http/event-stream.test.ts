import { expect, test } from '@jest/globals';
import { acceptsEventStream, reconnectFrame } from '../../../../src/transport/http/api/event-stream.ts';

test.each([
  ['text/event-stream', true],
  ['application/json, Text/Event-Stream;q=0.5', true],
  ['text/event-stream; q=0, application/json', false],
  ['text/event-streams', false],
  ['*/*', false],
  [undefined, false],
])('the Accept header %j asks for events: %s', (accept, isAccepted) => {
  expect(acceptsEventStream(accept)).toBe(isAccepted);
});

test('the reason for a reconnect stays one comment line', () => {
  expect(reconnectFrame('no\nevent: end\r', 0.5)).toBe(': no event: end \nretry: 1\n\n');
});
