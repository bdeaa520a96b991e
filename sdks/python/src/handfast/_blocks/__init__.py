"""The runs of blocks: transactions, outboxes and called services, and the retry of a block."""
