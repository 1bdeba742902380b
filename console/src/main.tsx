import { QueryClientProvider } from '@tanstack/react-query';
import { StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import './styles/theme.css';
import './styles/base.css';
import './styles/controls.css';
import './styles/components.css';
import { responses } from './api/polling.ts';
import { App } from './shell/app.tsx';

createRoot(document.getElementById('root')!).render(
  <StrictMode>
    <QueryClientProvider client={responses}>
      <App />
    </QueryClientProvider>
  </StrictMode>,
);
