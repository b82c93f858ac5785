// Package layout builds and parses the names of all files and directories in a log directory. It does
// no I/O.
//
// A log directory holds one subdirectory for each partition, and a few files that apply to all
// partitions. A partition directory holds the files of its segments, and a few files that apply to the
// whole log:
//
//	data/
//	  .lock                                  held while a process owns data/
//	  .kafka_cleanshutdown                   present after a clean shutdown
//	  meta.properties                        cluster, node and directory ids
//	  recovery-point-offset-checkpoint       offsets below which all data is on disk
//	  log-start-offset-checkpoint            first readable offsets
//	  replication-offset-checkpoint          high watermarks
//	  cleaner-offset-checkpoint              first offsets not yet cleaned
//	  orders-3/
//	    00000000000000041022.log             record batches
//	    00000000000000041022.index           offset -> position
//	    00000000000000041022.timeindex       timestamp -> offset
//	    00000000000000041022.txnindex        aborted transactions, if any
//	    00000000000000041022.snapshot        producer state below offset 41022
//	    leader-epoch-checkpoint              leader epoch -> first offset
//	    partition.metadata                   id of the topic
//	    seglog.state                         seglog only: log start, recovery point
//	    seglog.state.copy                    a second copy of seglog.state
//
// The number in a name is zero-padded to 20 digits, so that names sort by offset. A file that is being
// removed or replaced has a second suffix:
//
//	00000000000000041022.log.deleted         waiting to be removed
//	00000000000000041022.log.cleaned         cleaner output, not yet complete
//	00000000000000041022.log.swap            complete, about to replace the original
//	leader-epoch-checkpoint.tmp              being written
//
// The rules come from Kafka's LogFileUtils.java, LocalLog.java and Snapshots.java. A name that does
// not follow them exactly has the kind Unknown, and seglog must not read, move or remove that file or
// directory.
package layout
