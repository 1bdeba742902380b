/** Sends a text to a mailbox, and returns the whole answer: the result, or the joined chunks. */
export type Requester = Readonly<Record<'request' | 'stream', (to: string, text: string) => Promise<string>>>;
