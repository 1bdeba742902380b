package agenthub

import (
	"context"
	"slices"
	"testing"
	"time"
)

func TestCostIsSummedByKeyAndIsInTheRecord(t *testing.T) {
	m := newKeyedMailbox(t)
	startWorker(t, m.client, m.name, func(_ context.Context, task *Task) (any, error) {
		if task.FairnessKey != "acme" {
			return nil, nil
		}
		return nil, task.ReportCost(871)
	}, nil)
	for _, key := range []string{"a-silent-one", "acme"} {
		mustRequest(t, m.client, TaskInput{To: m.name, FairnessKey: key, Cost: 3000})
	}
	acme := CostSum{Tasks: 1, Cost: 871, HasCost: true}
	report, err := m.client.Cost(t.Context(), CostQuery{Mailbox: m.name})
	if err != nil || report.Total.Tasks != 2 || !slices.Equal(report.Groups, []CostGroup{{"acme", acme}, {"a-silent-one", CostSum{Tasks: 1}}}) {
		t.Errorf("got %+v, %v", report, err)
	}
	report, err = m.client.Cost(t.Context(), CostQuery{Mailbox: m.name, ByMailbox: true, FairnessKey: "acme", Since: time.UnixMilli(1)})
	if err != nil || len(report.Gaps) == 0 || !slices.Equal(report.Groups, []CostGroup{{m.name, acme}}) {
		t.Errorf("got %+v, %v", report, err)
	}
	for record, err := range m.client.Search(SearchQuery{Mailbox: m.name}).All(t.Context()) {
		if err != nil || record.HasReportedCost != (record.Task.FairnessKey == "acme") || record.HasReportedCost && record.ReportedCost != 871 {
			t.Errorf("got %+v, %v", record, err)
		}
	}
}
