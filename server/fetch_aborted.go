package server

import (
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// This file orders the aborted transactions of a fetch. Other clients sort that list, but kafkajs takes its entries as
// they come, and at most one for each record. With Kafka's order, which is that of the markers, it can deliver aborted
// records of interleaved transactions, or skip the committed ones after them.

// readOrderingAborted is readRecords, with the aborted transactions in the order in which they appear in the batches.
func readOrderingAborted(log *seglog.Log, offset int64, maxBytes int, opts *seglog.ReadOptions) (res seglog.ReadResult, blank bool, err error) {
	res, blank, err = readRecords(log, offset, maxBytes, opts)
	ofAnotherProducer := func(t seglog.AbortedTransaction) bool { return t.ProducerID != res.Aborted[0].ProducerID }
	if err != nil || !slices.ContainsFunc(res.Aborted, ofAnotherProducer) {
		return res, blank, err
	}
	if res.Section.Len() > 0 {
		res.Section.Close()
		copying := *opts
		copying.SectionBytes = 0
		res, blank, err = readRecords(log, offset, maxBytes, &copying)
	}
	res.Aborted = byAppearance(res.Aborted, res.Batches, offset)
	return res, blank, err
}

// byAppearance orders transactions by their first record or marker at or above offset. Those without one come last.
func byAppearance(aborted []seglog.AbortedTransaction, batches []byte, offset int64) []seglog.AbortedTransaction {
	waiting := map[int64][]seglog.AbortedTransaction{} // by producer, oldest first
	for _, t := range aborted {
		waiting[t.ProducerID] = append(waiting[t.ProducerID], t)
	}
	ordered := make([]seglog.AbortedTransaction, 0, len(aborted))
	takeNext := func(producer int64) {
		ordered = append(ordered, waiting[producer][0])
		waiting[producer] = waiting[producer][1:]
	}
	for b, err := record.Parse(batches); err == nil; b, err = record.Parse(batches) {
		if next := waiting[b.ProducerID()]; len(next) > 0 && next[0].FirstOffset <= b.LastOffset() && hasRecordFrom(b, offset) {
			takeNext(b.ProducerID())
		}
		batches = batches[b.Size():]
	}
	for _, t := range aborted {
		if next := waiting[t.ProducerID]; len(next) > 0 && next[0] == t {
			takeNext(t.ProducerID)
		}
	}
	return ordered
}
