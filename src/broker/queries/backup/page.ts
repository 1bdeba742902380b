import { create } from '@bufbuild/protobuf';
import type { BackupItem } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { BackupItemSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';

/** The size of a page, unless a single item is larger. */
export const PAGE_BYTES = 2 * 1024 * 1024;
/** Encoding more items at once would delay other work. */
const PAGE_ITEMS = 1000;

/** Creates an item of a backup. */
export function itemOf(item: BackupItem['item']): BackupItem {
  return create(BackupItemSchema, { item });
}

/** The first candidates that fit into a page. */
export function firstPage<T>(candidates: Iterable<T>, sizeOf: (candidate: T) => number): T[] {
  const page: T[] = [];
  let bytes = 0;
  for (const candidate of candidates) {
    bytes += sizeOf(candidate);
    if (page.length === PAGE_ITEMS || (page.length > 0 && bytes > PAGE_BYTES)) break;
    page.push(candidate);
  }
  return page;
}
