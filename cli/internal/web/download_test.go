package web

import (
	"context"
	"errors"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestMemoryBudgetRunsLargeReadersAlone(t *testing.T) {
	budget := newMemoryBudget(100)
	release, err := budget.reserveMemory(t.Context(), 1000)
	testenv.Must(t, err)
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
