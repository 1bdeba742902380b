import { useQuery } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { CallerContext } from '../api/caller.ts';
import { responses } from '../api/polling.ts';
import { request, statusOf } from '../api/request.ts';
import { token } from '../api/token.ts';
import { closeDialog } from '../components/dialog.tsx';
import { Loaded } from '../components/loaded.tsx';
import { Layout } from './layout.tsx';
import { SignIn } from './sign-in.tsx';
import './shell.css';

// Nothing that one user has seen or begun remains for the next.
token.subscribe(() => {
  closeDialog();
  void responses.resetQueries();
});

/** The console, or the sign-in form if the broker does not accept the user. */
export function App(): ReactNode {
  const caller = useQuery({
    queryKey: ['caller'],
    queryFn: ({ signal }) => request('get', '/v1/caller', { signal }).catch(unlessRefused),
    refetchInterval: ({ state }) => (state.error ? 2000 : typeof state.data === 'string' ? false : 10_000),
  });
  const { data } = caller;
  if (typeof data === 'string') return <SignIn refusal={data} />;
  if (data === undefined) {
    return (
      <main className="centered">
        <Loaded query={caller}>{() => null}</Loaded>
      </main>
    );
  }
  return (
    <CallerContext value={data}>
      <Layout />
    </CallerContext>
  );
}

/** Returns the reason for which the broker refuses the credentials, and throws other errors. */
function unlessRefused(error: Error): string {
  if (statusOf(error) === 401) return error.message;
  throw error;
}
