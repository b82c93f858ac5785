package record

import "sync"

// DecompressionBudget is the memory that all iterators of a process share while they decompress
// batches of more than 4 MiB. An iterator blocks until its share is available. Records that it has
// already returned do not count; see DecodeOptions.KeepBudget.
const DecompressionBudget = 256 << 20

// SetDecompressionBudget replaces DecompressionBudget for this process. A batch that needs more than the
// whole budget is decompressed while no other large batch is.
func SetDecompressionBudget(bytes int) {
	shared.mu.Lock()
	shared.limit = max(bytes, 0)
	shared.mu.Unlock()
	shared.give(0)
}

// budget tracks the use of DecompressionBudget. It serves waiting goroutines one at a time.
type budget struct {
	turn  sync.Mutex // held by the first waiter
	mu    sync.Mutex
	limit int
	used  int
	freed chan struct{} // nil unless a goroutine is waiting
}

var shared = budget{limit: DecompressionBudget}

func (b *budget) take(n int) {
	b.turn.Lock()
	defer b.turn.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.used > 0 && b.used+n > b.limit {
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
	b.used -= n
	if b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
}

// borrow ensures that the iterator holds n bytes of the budget, plus the memory that a codec needs.
// The iterator gives back its current share before it waits, because waiting while holding a share
// could deadlock.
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

// SetOptions changes the options. The change takes effect at the next Reset.
func (it *Iterator) SetOptions(opts DecodeOptions) { it.opts = opts }

// Release ends the iteration of a batch that decompresses to more than 4 MiB, and frees the memory and
// the budget that the batch used. If the current batch is smaller, Release does nothing and the
// buffers are kept for reuse.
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

// Take returns the current record in a form that the caller may keep, like Record.CloneInto. A large
// record that was decompressed into a buffer of its own is handed over without a copy, unless it fits
// in buf.
func (it *Iterator) Take(buf []byte) (Record, []byte) {
	r := it.Record()
	if n := len(r.Key) + len(r.Value); !it.large || n <= cap(buf) || n < max(wholeBytes, len(it.data)/2) {
		return r.CloneInto(buf)
	}
	it.slots[(it.index-1)&1].headers = nil
	return *r, it.data
}
