import { useState } from 'react';
import { createRoot } from 'react-dom/client';
import { Chat } from './chat.tsx';
import { notify } from './notice.ts';
import { loadChat, newChat } from './storage.ts';
import { guardClicks } from './click-guard.ts';

function Page() {
  const [saved, setSaved] = useState(loadChat);
  return <Chat key={saved.id} saved={saved} onNewChat={() => setSaved(newChat())} />;
}

guardClicks('.choices button, .bar button', notify);

createRoot(document.getElementById('root')!).render(<Page />);
