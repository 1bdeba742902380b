import { z } from '@hono/zod-openapi';

/** Who may answer a wait. */
export const answerersSchema = z
  .array(z.string())
  .optional()
  .describe(
    'Only these may answer: principals, groups, or the `requester`. A pattern that begins with `!` excludes.',
  );

/** Who has sent an input. */
export const senderShape = {
  answeredBy: z.string().optional().describe('The principal that has sent the input.'),
  onBehalfOf: z
    .string()
    .optional()
    .describe('The user whom that principal has named. The broker does not verify the name.'),
};

/** The document for the answerers of a wait. */
export function answerersDocument(answerers: readonly string[] = []): string[] | undefined {
  return answerers.length > 0 ? [...answerers] : undefined;
}
