import { QueryClientProvider } from '@tanstack/react-query';
import { StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import './styles/theme.css';
import './styles/base.css';
import './styles/controls.css';
import './styles/components.css';
import { responses } from './api/polling.ts';
import { Loading } from './components/loaded.tsx';
import { App } from './shell/app.tsx';
import { resumeSso } from './sso/flow.ts';
import { guardClicks } from './components/click-guard.ts';
import { showToast } from './components/toast.tsx';

guardClicks('.actions button, td input', showToast);

const root = createRoot(document.getElementById('root')!);
root.render(
  <main className="centered">
    <Loading />
  </main>,
);
void resumeSso().finally(() =>
  root.render(
    <StrictMode>
      <QueryClientProvider client={responses}>
        <App />
      </QueryClientProvider>
    </StrictMode>,
  ),
);
