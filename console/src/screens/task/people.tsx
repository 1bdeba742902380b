import type { ReactNode } from 'react';
import { UserText } from '../../components/user-text.tsx';
import { dateTime } from '../../format.ts';

/** Who may answer a question, if the question restricts that. */
export function Answerers({
  patterns = [],
}: {
  readonly patterns: readonly string[] | undefined;
}): ReactNode {
  const allowed = patterns.filter((pattern) => !pattern.startsWith('!'));
  const excluded = patterns.filter((pattern) => pattern.startsWith('!')).map((pattern) => pattern.slice(1));
  const except = excluded.length > 0 ? `, except ${excluded.join(', ')}` : '';
  return (
    allowed.length > 0 && (
      <small>
        <UserText text={`May answer: ${allowed.join(', ')}${except}`} direction="ltr" />
      </small>
    )
  );
}

interface SenderProps {
  readonly answeredBy?: string | undefined;
  readonly onBehalfOf?: string | undefined;
  readonly at?: string | undefined;
}

/** Who has sent an input, when, and for whom, if the broker has recorded that. The sender chooses the last part. */
export function Sender({ answeredBy, onBehalfOf, at }: SenderProps): ReactNode {
  return (
    answeredBy && (
      <small>
        Answered by <UserText text={answeredBy} />
        {at && ` on ${dateTime(at)}`}
        {onBehalfOf && (
          <>
            , on behalf of <UserText text={onBehalfOf} />
          </>
        )}
      </small>
    )
  );
}
