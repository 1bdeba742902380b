/** A generated id starts with random hexadecimal digits. Requiring them keeps the ids that users choose out of this form. */
const NAMES_PARTITION = /^[\da-f]{12}[\w-]*~p(0|[1-9]\d{0,2})(?:$|@)/;

/** Makes a generated id name a partition: `9f2c61d07b3e-1a` and 3 give `9f2c61d07b3e-1a~p3`. */
export function withPartition(generatedId: string, number: number): string {
  return `${generatedId}~p${number}`;
}

/** The number of the partition that an id names, if any. A run, `<schedule>@<time>`, names that of its schedule. */
export function namedPartition(id: string): number | undefined {
  const digits = id.includes('~') ? NAMES_PARTITION.exec(id)?.[1] : undefined;
  return digits === undefined ? undefined : Number(digits);
}
