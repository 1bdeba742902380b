import type { UnaryCaller } from '../../../client/connection/mailbox-hints.ts';
import { Registry } from '../../../wire/gen/agenthub/v1/registry_pb.ts';
import type { CardTool } from './card-tool.ts';
import { toolOf } from './card-tool.ts';

/** Maximum number of tools for cards. Each takes room in every prompt of the model. */
const MAX_TOOLS = 100;

/** The tools for the first capabilities whose cards the caller may see, sorted by mailbox. */
export async function listCardTools(broker: UnaryCaller): Promise<CardTool[]> {
  const tools: CardTool[] = [];
  let pageToken = '';
  do {
    const request = { prefix: 'type:', pageSize: MAX_TOOLS - tools.length, pageToken };
    const page = await broker.call(Registry.method.listCards, request);
    for (const { mailbox, card } of page.views) if (card) tools.push(toolOf(mailbox, card));
    pageToken = page.nextPageToken;
  } while (pageToken !== '' && tools.length < MAX_TOOLS);
  return tools;
}
