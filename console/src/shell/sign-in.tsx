import type { ReactNode } from 'react';
import { useState } from 'react';
import { refresh } from '../api/polling.ts';
import { token } from '../api/token.ts';
import { Notice } from '../components/notice.tsx';
import { Snippet } from '../components/snippet.tsx';
import logo from './logo.svg';

/** Asks for a token. `refusal` is the broker's reason for refusing the current one. */
export function SignIn({ refusal }: { readonly refusal: string }): ReactNode {
  return (
    <main className="centered">
      <title>Sign in · AgentHub</title>
      <div className="panel sign-in">
        <img src={logo} alt="" width={40} height={40} />
        <h1>Sign in to AgentHub</h1>
        {token.get() !== '' && <Notice tone="danger">The broker has refused the token: {refusal}</Notice>}
        <TokenForm />
        {token.get() !== '' && <button onClick={() => token.set('')}>Continue without a token</button>}
        <p className="muted">
          No token yet? This prints one, and the line to add to the broker’s token file:
        </p>
        <Snippet text="agenthub auth token alice" />
      </div>
    </main>
  );
}

/** The field for a token, and its button. */
export function TokenForm(): ReactNode {
  const [text, setText] = useState('');
  return (
    <form
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        if (text.trim() === token.get()) refresh();
        else token.set(text.trim());
      }}
    >
      <label className="field">
        <span>Token</span>
        <input
          type="password"
          autoComplete="current-password"
          autoFocus
          required
          pattern="\s*[!-~]+\s*"
          title="A token has only printable ASCII characters, and no spaces."
          value={text}
          onChange={(event) => setText(event.target.value)}
        />
        <small>A static token, a JWT or a service account token. It is kept until you close this tab.</small>
      </label>
      <button className="primary">Sign in</button>
    </form>
  );
}
