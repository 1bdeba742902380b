import { HubError } from '../../std/errors.ts';
import type { TaskHandle } from '../session/publisher.ts';

/**
 * Whether the id of a published task was in use; undefined if that is unknown. A chat derives its ids from what makes
 * a repeat, so the payload may differ.
 */
export async function wasIdInUse(published: Promise<TaskHandle>): Promise<boolean | undefined> {
  try {
    return (await published).duplicate;
  } catch (error) {
    if (error instanceof HubError && error.code === 'conflict' && error.field === 'task.id') return true;
    throw error;
  }
}
