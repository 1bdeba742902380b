/* global document, EventSource, fetch, sessionStorage */

const [list, status, question, send, stop] = ['messages', 'status', 'question', 'send', 'stop'].map((id) =>
  document.getElementById(id),
);

/** The finished messages, and the URL and token of the answer in progress, if any. They survive a reload. */
const chat = JSON.parse(sessionStorage.getItem('chat')) ?? { messages: [], answer: null };

for (const { role, content } of chat.messages) showMessage(role, content);
if (chat.answer) follow(chat.answer);

question.form.addEventListener('submit', async (event) => {
  event.preventDefault();
  const message = { role: 'user', content: question.value };
  send.disabled = true;
  try {
    const response = await post('/answers', JSON.stringify([...chat.messages, message]));
    const answer = await response.json();
    question.value = '';
    showMessage(message.role, message.content);
    save(message, answer);
    follow(answer);
  } catch (error) {
    status.textContent = error.message;
    send.disabled = false;
  }
});

stop.addEventListener('click', () => {
  const { url, token } = chat.answer;
  post(`${url}/cancel?token=${token}`).catch((error) => (status.textContent = error.message));
});

/** Shows an answer from its start. After a lost connection, EventSource resumes at the last event by itself. */
function follow({ url, token }) {
  const bubble = showMessage('assistant', '');
  const events = new EventSource(`${url}/events?token=${token}`);
  const on = (name, handle) => events.addEventListener(name, ({ data }) => handle(JSON.parse(data)));
  const finish = (note) => {
    events.close();
    if (bubble.textContent === '') bubble.remove();
    setBusy(false);
    status.textContent = note;
  };
  let activity = 'Waiting for a worker…';
  setBusy(true);

  on('attempt', ({ attempt, executor }) => {
    bubble.replaceChildren();
    activity =
      attempt === 1 ? `${executor} is answering…` : `${executor} is starting over (attempt ${attempt})…`;
    status.textContent = activity;
  });
  // `append` adds a text node, so markup from the model is never interpreted.
  on('output', ({ text }) => bubble.append(text));
  on('end', ({ state, error }) => {
    const content = bubble.textContent;
    save(content === '' ? null : { role: 'assistant', content }, null);
    finish({ succeeded: '', cancelled: 'Stopped.' }[state] ?? `The answer has ${state}: ${error}`);
  });
  events.addEventListener('open', () => (status.textContent = activity));
  // A reload also closes the stream, so the saved answer must stay.
  events.addEventListener('error', () => {
    if (events.readyState === EventSource.CLOSED) finish('The answer is no longer available.');
    else status.textContent = 'Reconnecting…';
  });
}

function save(message, answer) {
  if (message) chat.messages.push(message);
  chat.answer = answer;
  sessionStorage.setItem('chat', JSON.stringify(chat));
}

function showMessage(role, content) {
  const bubble = document.createElement('li');
  bubble.className = role;
  bubble.textContent = content;
  return list.appendChild(bubble);
}

function setBusy(isBusy) {
  send.disabled = send.hidden = isBusy;
  stop.hidden = !isBusy;
  // Screen readers announce the answer when it is complete.
  list.ariaBusy = isBusy;
}

async function post(url, body) {
  const response = await fetch(url, { method: 'POST', body });
  if (!response.ok) throw new Error(await response.text());
  return response;
}
