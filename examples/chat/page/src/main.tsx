import { useState } from 'react';
import { createRoot } from 'react-dom/client';
import { Chat } from './chat.tsx';
import { loadChat, newChat } from './storage.ts';

function Page() {
  const [saved, setSaved] = useState(loadChat);
  return <Chat key={saved.id} saved={saved} onNewChat={() => setSaved(newChat())} />;
}

createRoot(document.getElementById('root')!).render(<Page />);
