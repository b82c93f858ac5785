package record

import "sync"

// DecompressionBudget is the memory that all iterators of a process share while they decompress
// batches of more than 4 MiB. An iterator blocks until its share is available. Records that it has
// already returned do not count; see DecodeOptions.KeepBudget.
const DecompressionBudget = 256 << 20

// budget serves its waiters in turn.
type budget struct {
	turn  sync.Mutex // held by the first waiter
	mu    sync.Mutex
	used  int
	freed chan struct{} // nil unless a goroutine is waiting
}

var shared budget

func (b *budget) take(n int) {
	b.turn.Lock()
	defer b.turn.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.used+n > DecompressionBudget {
		freed := make(chan struct{})
		b.freed = freed
		b.mu.Unlock()
		<-freed
		b.mu.Lock()
	}
	b.used += n
}

func (b *budget) give(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used -= n; b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
}

// borrow ensures that the iterator holds n bytes of the budget, plus what a codec needs. It returns
// its current share before waiting, because waiting while holding it could deadlock.
func (it *Iterator) borrow(n int) {
	if n = min(n, DecompressionBudget-codecMemory) + codecMemory; n > it.borrowed {
		it.repay()
		shared.take(n)
		it.borrowed = n
	}
}

func (it *Iterator) repay() {
	if it.borrowed > 0 {
		shared.give(it.borrowed)
		it.borrowed = 0
	}
}

func (it *Iterator) repayUnlessKept() {
	if !it.opts.KeepBudget {
		it.repay()
	}
}

// SetOptions changes the options from the next Reset on.
func (it *Iterator) SetOptions(opts DecodeOptions) { it.opts = opts }

// Release gives up the memory and the budget that a batch of more than 4 MiB has taken, and
// ends the iteration of such a batch. It keeps the buffers for smaller ones.
func (it *Iterator) Release() {
	if it.large {
		it.releaseLarge()
	}
}

func (it *Iterator) releaseLarge() {
	it.repay()
	it.decoder.close()
	*it = Iterator{opts: it.opts, err: it.err, batch: it.batch}
}

// Take returns the present record for the caller to keep, as Record.CloneInto does. A record
// that was decompressed into memory of its own is not copied, unless it fits buf.
func (it *Iterator) Take(buf []byte) (Record, []byte) {
	r := it.Record()
	if n := len(r.Key) + len(r.Value); !it.large || n <= cap(buf) || n < max(wholeBytes, len(it.data)/2) {
		return r.CloneInto(buf)
	}
	it.slots[(it.index-1)&1].headers = nil
	return *r, it.data
}
