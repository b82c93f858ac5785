package main

import (
	"bytes"
	"io"
	"net/http"
	"strconv"

	"github.com/seglog/seglog/forward"
)

var (
	kcatConsume = side{"`kcat -C`", func(t *trial) {
		t.prints(t.n, t.served().kcat("-C", "-t", "t", "-c", strconv.Itoa(t.n)))
	}}
	kcatList    = side{"`kcat -L`", func(t *trial) { t.says(`topic "t"`, t.served().kcat("-L")) }}
	copyPlainly = side{"`copy` without a codec", func(t *trial) { t.copyToBroker(t.plain()) }}
)

// kcatProduce has kcat's own batches, whatever the input's are. So has appendToBroker.
func kcatProduce(partitions int) side {
	return side{"`kcat -P`", func(t *trial) {
		b := t.emptyBroker("--topic", "t:"+strconv.Itoa(partitions))
		t.leaves(t.n, b.url("t"), t.feed(t.lines(), b.kcat("-P", "-t", "t", "-K", "\t", "-z", t.codec.String())))
	}}
}

func appendToBroker(partitions int) func(*trial) {
	return func(t *trial) {
		b := t.emptyBroker("--topic", "t:"+strconv.Itoa(partitions))
		t.leaves(t.n, b.url("t"), t.feed(t.lines(), logtool("append", b.url("t"), "--key-delim", `\t`, "--codec", t.codec.String())))
	}
}

func (t *trial) copyToBroker(dir string) {
	b := t.emptyBroker()
	t.leaves(t.n, b.url("t"), logtool("copy", dir, b.url("")))
}

func brokerRows() []row {
	copyToBroker := func(t *trial) { t.copyToBroker(t.data()) }
	return []row{
		{"kafka://: `append`, 12 partitions", appendToBroker(12), kcatProduce(12), 1},
		{"kafka://: `append`, 1 partition", appendToBroker(1), kcatProduce(1), 1},
		{"kafka://: `cat`", func(t *trial) { t.prints(t.n, logtool("cat", t.served().url("t"))) }, kcatConsume, 1},
		{"kafka://: `cat -r`", func(t *trial) { t.prints(t.n, logtool("cat", t.served().url("t"), "-r")) }, kcatConsume, 0},
		{"kafka://: `copy` to it", copyToBroker, kcatProduce(1), 0},
		{"kafka://: `copy` to it, cost of the codec", copyToBroker, copyPlainly, 0},
		{"kafka://: `copy` from it", func(t *trial) {
			t.leaves(t.n, t.path("to/t-0"), logtool("copy", t.served().url(""), t.path("to"), "--no-groups"))
		}, kcatConsume, 0},
		{"kafka://: `forward.Start`", func(t *trial) {
			b, node := t.emptyBroker(), t.node()
			t.measure(func() {
				f := must(forward.Start(node.Dir(), b.url(""), forward.Options{}))
				defer f.Stop()
				check(f.Flush(ctx))
			})
			t.holds(t.n, b.url("t"))
		}, side{"`copy` to it", copyToBroker}, 0},
		{"kafka://: `ls`", func(t *trial) { t.says(strconv.Itoa(t.n), logtool("ls", t.served().url("t"))) }, kcatList, 0},
		{"kafka://: `topics list`", func(t *trial) { t.says("TOPIC", logtool("topics", "list", t.served().url(""))) }, kcatList, 0},
		{"kafka://: `offsets set` and `list`", func(t *trial) { t.setAndList(t.served().url("")) }, kcatList, 0},
		{"kafka://: `health`", func(t *trial) { t.says("", logtool("health", t.served().url(""))) }, kcatList, 0},
		{"console: a page of records", page("topics/t", "customer-"), kcatList, 0},
	}
}

func page(path, text string) func(*trial) {
	return func(t *trial) {
		url := t.served().console + path
		t.measure(func() {
			response := must(http.Get(url))
			defer response.Body.Close()
			expect(bytes.Contains(must(io.ReadAll(response.Body)), []byte(text)), text+" at "+url)
		})
	}
}
