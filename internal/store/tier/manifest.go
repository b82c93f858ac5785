package tier

// Manifest is the JSON of a .rsm-manifest object. seglog writes it for Aiven's plugin and for tools. A Log
// never reads the manifest, because the Log's List has the same facts.
type Manifest struct {
	Version     string          `json:"version"`
	ChunkIndex  ChunkIndex      `json:"chunkIndex"`
	Indexes     ManifestIndexes `json:"segmentIndexes"`
	Compression bool            `json:"compression"`
	Encryption  any             `json:"encryption,omitempty"`
	Metadata    *Metadata       `json:"remoteLogSegmentMetadata,omitempty"`
}

// ChunkIndex says how the plugin divides a .log object. Type is "fixed" or "variable".
type ChunkIndex struct {
	Type                      string `json:"type"`
	OriginalChunkSize         int64  `json:"originalChunkSize"`
	OriginalFileSize          int64  `json:"originalFileSize"`
	TransformedChunkSize      int64  `json:"transformedChunkSize,omitempty"`
	FinalTransformedChunkSize int64  `json:"finalTransformedChunkSize,omitempty"`
	TransformedChunks         string `json:"transformedChunks,omitempty"`
}

// ManifestIndexes has the sections of the indexes object.
type ManifestIndexes struct {
	Offset           *ManifestSection `json:"offset"`
	Timestamp        *ManifestSection `json:"timestamp"`
	ProducerSnapshot *ManifestSection `json:"producerSnapshot"`
	LeaderEpoch      *ManifestSection `json:"leaderEpoch"`
	Transaction      *ManifestSection `json:"transaction"`
}

// ManifestSection is a Section as the plugin writes it.
type ManifestSection struct {
	At   int32 `json:"position"`
	Size int32 `json:"size"`
}

// Metadata is Kafka's RemoteLogSegmentMetadata.
type Metadata struct {
	ID struct {
		Partition struct {
			TopicID string `json:"topicId"`
			Name    struct {
				Topic     string `json:"topic"`
				Partition int32  `json:"partition"`
			} `json:"topicPartition"`
		} `json:"topicIdPartition"`
		ID string `json:"id"`
	} `json:"remoteLogSegmentId"`
	StartOffset    int64           `json:"startOffset"`
	EndOffset      int64           `json:"endOffset"` // inclusive
	MaxTimestamp   int64           `json:"maxTimestampMs"`
	BrokerID       int32           `json:"brokerId"`
	EventTimestamp int64           `json:"eventTimestampMs"`
	LeaderEpochs   map[int32]int64 `json:"segmentLeaderEpochs"`
	TxnIndexEmpty  bool            `json:"txnIdxEmpty"`
}
