//! A command that is kept for later: queued by MULTI, or parked until a key arrives.

use catalog::{Args, CommandSpec};
use wire::resp::request::Span;

/// A command with its own copy of the arguments.
#[derive(Clone, Debug)]
pub struct Queued {
    pub spec: &'static CommandSpec,
    buffer: Box<[u8]>,
    spans: Box<[Span]>,
}

impl Queued {
    pub fn new(spec: &'static CommandSpec, args: &Args<'_>) -> Queued {
        Queued::copy(spec, args.iter_from(0))
    }

    /// The command with other arguments, its name included.
    pub(crate) fn of_words(spec: &'static CommandSpec, words: &[Vec<u8>]) -> Queued {
        Queued::copy(spec, words.iter().map(Vec::as_slice))
    }

    /// The command that `resolve` finds for these words.
    pub(crate) fn resolve(
        words: &[Vec<u8>],
        resolve: impl FnOnce(&Args<'_>) -> Option<&'static CommandSpec>,
    ) -> Option<Queued> {
        let command = Queued::of_words(catalog::find(words.first()?)?, words);
        Some(Queued { spec: resolve(&command.args())?, ..command })
    }

    fn copy<'w>(
        spec: &'static CommandSpec,

        words: impl Iterator<Item = &'w [u8]> + Clone,
    ) -> Queued {
        let length = words.clone().map(<[u8]>::len).sum();
        let mut buffer = Vec::with_capacity(length);
        let spans = words.map(|arg| {
            let start = buffer.len();
            buffer.extend_from_slice(arg);
            Span { start, length: arg.len() }
        });
        let spans = spans.collect();
        Queued { spec, buffer: buffer.into_boxed_slice(), spans }
    }

    pub fn args(&self) -> Args<'_> {
        Args::new(&self.buffer, &self.spans)
    }

    /// Memory held by the arguments (bytes).
    pub fn bytes(&self) -> usize {
        self.buffer.len() + size_of_val(&*self.spans)
    }
}
