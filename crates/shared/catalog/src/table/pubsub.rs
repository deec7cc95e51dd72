//! table: the commands of the group "pubsub".

use crate::property::Property as P;
use crate::row::{ONE, at, pattern, row, string, up_to};
use crate::spec::{CommandSpec, Flag as F, KeyFlag as K};

pub(super) const ROWS: &[CommandSpec] = &[
    row("psubscribe", -2, &[F::Pubsub, F::Noscript, F::Loading, F::Stale], &[])
        .properties(&[P::ForSubscribers])
        .docs(
            "2.0.0",
            "O(N) for N given patterns.",
            "Subscribes to all channels that match glob patterns.",
        )
        .arguments(&[pattern("pattern").multiple()]),
    row("publish", 3, &[F::Pubsub, F::Loading, F::Stale, F::Fast], &[])
        .properties(&[P::MayReplicate, P::Publishes])
        .docs(
            "2.0.0",
            "O(N + M) for N receivers and M patterns of all subscribers.",
            "Sends a message to the subscribers of a channel, and counts them.",
        )
        .arguments(&[string("channel"), string("message")]),
    row("pubsub", -2, &[], &[]).docs(
        "2.8.0",
        "That of the subcommand.",
        "Groups the subcommands that show channels and subscribers.",
    ),
    row("pubsub|channels", -2, &[F::Pubsub, F::Loading, F::Stale], &[])
        .docs(
            "2.8.0",
            "O(N) for N channels with subscribers.",
            "Lists the channels that have subscribers, or those that match a pattern.",
        )
        .arguments(&[pattern("pattern").optional()]),
    row("pubsub|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "6.2.0",
        "O(1)",
        "Lists the subcommands of PUBSUB.",
    ),
    row("pubsub|numpat", 2, &[F::Pubsub, F::Loading, F::Stale], &[]).docs(
        "2.8.0",
        "O(1)",
        "Counts the different patterns that clients have subscribed to.",
    ),
    row("pubsub|numsub", -2, &[F::Pubsub, F::Loading, F::Stale], &[])
        .docs(
            "2.8.0",
            "O(N) for N given channels.",
            "Counts the subscribers of each given channel, without those of patterns.",
        )
        .arguments(&[string("channel").optional().multiple()]),
    row("pubsub|shardchannels", -2, &[F::Pubsub, F::Loading, F::Stale], &[])
        .docs(
            "7.0.0",
            "O(N) for N shard channels with subscribers.",
            "As PUBSUB CHANNELS, for the channels of SSUBSCRIBE.",
        )
        .arguments(&[pattern("pattern").optional()]),
    row("pubsub|shardnumsub", -2, &[F::Pubsub, F::Loading, F::Stale], &[])
        .docs(
            "7.0.0",
            "O(N) for N given channels.",
            "As PUBSUB NUMSUB, for the channels of SSUBSCRIBE.",
        )
        .arguments(&[string("shardchannel").optional().multiple()]),
    row("punsubscribe", -1, &[F::Pubsub, F::Noscript, F::Loading, F::Stale], &[])
        .properties(&[P::ForSubscribers])
        .docs(
            "2.0.0",
            "O(N) for N ended subscriptions.",
            "Ends the given subscriptions of PSUBSCRIBE, or all.",
        )
        .arguments(&[pattern("pattern").optional().multiple()]),
    row("spublish", 3, &[F::Pubsub, F::Loading, F::Stale, F::Fast], &[])
        .properties(&[P::MayReplicate, P::Publishes])
        .keys(&[at(1, ONE, &[K::NotKey])])
        .docs(
            "7.0.0",
            "O(N) for N receivers.",
            "As PUBLISH, for a channel that belongs to the shard of its slot.",
        )
        .arguments(&[string("shardchannel"), string("message")]),
    row("ssubscribe", -2, &[F::Pubsub, F::Noscript, F::Loading, F::Stale], &[])
        .properties(&[P::ForSubscribers])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::NotKey])])
        .docs(
            "7.0.0",
            "O(N) for N given channels.",
            "Subscribes to the messages of SPUBLISH on some channels.",
        )
        .arguments(&[string("shardchannel").multiple()]),
    row("subscribe", -2, &[F::Pubsub, F::Noscript, F::Loading, F::Stale], &[])
        .properties(&[P::ForSubscribers])
        .docs(
            "2.0.0",
            "O(N) for N given channels.",
            "Subscribes to the messages of PUBLISH on some channels.",
        )
        .arguments(&[string("channel").multiple()]),
    row("sunsubscribe", -1, &[F::Pubsub, F::Noscript, F::Loading, F::Stale], &[])
        .properties(&[P::ForSubscribers])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::NotKey])])
        .docs(
            "7.0.0",
            "O(N) for N ended subscriptions.",
            "Ends the given subscriptions of SSUBSCRIBE, or all.",
        )
        .arguments(&[string("shardchannel").optional().multiple()]),
    row("unsubscribe", -1, &[F::Pubsub, F::Noscript, F::Loading, F::Stale], &[])
        .properties(&[P::ForSubscribers])
        .docs(
            "2.0.0",
            "O(N) for N ended subscriptions.",
            "Ends the given subscriptions of SUBSCRIBE, or all.",
        )
        .arguments(&[string("channel").optional().multiple()]),
];
