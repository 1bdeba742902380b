import { isDeepStrictEqual } from 'node:util';
import type {
  jsonSchemaValidator,
  McpServer,
  RegisteredTool,
  ServerContext,
} from '@modelcontextprotocol/server';
import { fromJsonSchema } from '@modelcontextprotocol/server';
import type { ToolReply } from '../approvals/approvals.ts';
import type { CardTool, ToolTask } from './card-tool.ts';
import { taskOf } from './card-tool.ts';

/**
 * Returns a function that sets the tools for cards at `server`. The function touches only the tools that differ, because
 * the server notifies its client of each change.
 */
export function toolSetter(
  server: McpServer,
  ask: (task: ToolTask, context: ServerContext) => Promise<ToolReply>,
): (tools: readonly CardTool[]) => void {
  const current = new Map<string, { readonly tool: CardTool; readonly registered: RegisteredTool }>();
  return (tools) => {
    const wanted = new Map(tools.map((tool) => [tool.name, tool]));
    for (const [name, { tool, registered }] of current) {
      if (isDeepStrictEqual(tool, wanted.get(name))) continue;
      registered.remove();
      current.delete(name);
    }
    for (const [name, tool] of wanted) {
      if (current.has(name)) continue;
      const inputSchema = fromJsonSchema<Record<string, unknown>>(tool.inputSchema, ACCEPT_ALL);
      const registered = server.registerTool(
        name,
        { description: tool.description, inputSchema },
        (args, context) => ask(taskOf(tool, args), context),
      );
      current.set(name, { tool, registered });
    }
  };
}

/** The worker validates. Here, a pattern in a user's schema could block the process. */
const ACCEPT_ALL: jsonSchemaValidator = {
  getValidator: () => (input) => ({ valid: true, data: input as never, errorMessage: undefined }),
};
