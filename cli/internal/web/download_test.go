package web

import (
	"context"
	"errors"
	"testing"
)

func TestMemoryBudgetRunsLargeReadersAlone(t *testing.T) {
	budget := newMemoryBudget(100)
	release, err := budget.reserveMemory(t.Context(), 1000)
	if err != nil {
		t.Fatal(err)
	}
	impatient, cancel := context.WithTimeout(t.Context(), memoryTimeout/100)
	defer cancel()
	if _, err := budget.reserveMemory(impatient, 1); !errors.Is(err, errArtifactsBusy) {
		t.Errorf("a second reader: %v", err)
	}
	release()
	if _, err := budget.reserveMemory(t.Context(), 100); err != nil {
		t.Errorf("after the first reader: %v", err)
	}
}
