package willow_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

func TestReportsAreRareAndTheNewestWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		working, stop := context.WithCancel(t.Context())
		var sent []string
		var atOnce atomic.Int32
		reporter := &workers.Reporter{Working: working, Send: func(_ context.Context, progress string) {
			if atOnce.Add(1) > 1 {
				t.Error("there must be only one call at a time")
			}
			time.Sleep(5 * time.Second)
			sent = append(sent, progress)
			atOnce.Add(-1)
		}}
		item := willow.ItemWith(reporter)
		for i := range 1000 {
			item.Report(fmt.Sprint(i))
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(sent) != 3 || sent[2] != "999" {
			t.Error(sent)
		}
		item.Report("later")
		time.Sleep(time.Minute)
		stop()
		item.Report("after the end")
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(sent) != 4 || sent[3] != "later" {
			t.Error(sent)
		}
	})
	new(willow.Item).Report("in a test of the function alone")
}
