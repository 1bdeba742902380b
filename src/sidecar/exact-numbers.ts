import { quoteInexactNumbers } from '../std/json-text.ts';

/**
 * A server's response in which each integer that a double would round is a string, because the SDK parses numbers as
 * doubles. No token of JSON spans lines, so the body is changed line by line, which also suits an event stream.
 */
export function withExactNumbers(response: Response): Response {
  if (!response.ok || !response.body) return response;
  let partialLine = '';
  const lines = new TransformStream<string, string>({
    transform(chunk, controller) {
      const end = Math.max(chunk.lastIndexOf('\n'), chunk.lastIndexOf('\r')) + 1;
      if (end > 0) {
        controller.enqueue((partialLine + chunk.slice(0, end)).replace(/[^\r\n]+/g, quoteInexactNumbers));
        partialLine = '';
      }
      partialLine += chunk.slice(end);
    },
    flush: (controller) => controller.enqueue(quoteInexactNumbers(partialLine)),
  });
  const text = response.body.pipeThrough(new TextDecoderStream()).pipeThrough(lines);
  return new Response(text.pipeThrough(new TextEncoderStream()), response);
}
