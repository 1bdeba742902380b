package agenthub

import "testing"

func TestOnlyAConsumingListenerTakesTasksWithoutAWorker(t *testing.T) {
	client := connectAgent(t, address, "diarist")
	observed, err := client.Listen(t.Context(), "diary")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Publish(t.Context(), TaskInput{To: "diary", Payload: "entry"}); err != nil {
		t.Fatal(err)
	}
	consumed, err := client.Consume(t.Context(), "diary")
	if err != nil {
		t.Fatal(err)
	}
	for _, received := range []<-chan *Task{consumed, observed} {
		if task := <-received; string(task.Payload) != "entry" {
			t.Errorf("%+v", task)
		}
	}
}
