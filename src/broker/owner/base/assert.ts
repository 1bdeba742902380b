/**
 * Checks that the owner's tables agree about a slot, and returns `holds`. If they don't, the owner stops writing and delivering at
 * once, and a new owner recovers the shard from the log. It does not throw, so it works under every caller. Assert only what that
 * recovery repairs: never the content of a record, or a client's input.
 */
export type Assert = (holds: boolean, slot: number, fault: string) => boolean;
