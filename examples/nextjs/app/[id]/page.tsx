import { notFound } from 'next/navigation';
import { isChatId, loadMessages } from '@/lib/store';
import { Chat } from './chat';

export default async function Page({ params }: { params: Promise<{ id: string }> }) {
  const { id } = await params;
  if (!isChatId(id)) notFound();
  return <Chat id={id} saved={loadMessages(id)} />;
}
