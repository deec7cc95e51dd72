//! Stores with their indexes. A command runs as a node and a proxy run it, without any pause.

use std::sync::Arc;
use std::time::Duration;

use base::{Slot, SlotSet, UnixMs};
use search::{
    Definition, Finisher, Index, Indexes, Kind, Part, Peers, Progress, Reader, Request, Selection,
    Shard, TextRules, resolve,
};
use store::{Graveyard, Rng, Store};
use wire::effect::Effect;
use wire::resp::reply::{Protocol, ReplyWriter};
use wire::resp::response::{self, Response, ResponseLimits};

const NAME: &[u8] = b"index";
const NOW: UnixMs = UnixMs(1000);

pub(crate) struct Shards(pub(crate) Vec<Member>);

pub(crate) struct Member {
    pub(crate) store: Store,
    pub(crate) indexes: Indexes,
    slots: Arc<SlotSet>,
    pub(crate) peers: Peers,
}

impl Member {
    /// The shortest slice for a waiting query.
    pub(crate) fn slice(&mut self) -> search::Status {
        let served = Some(Arc::clone(&self.slots));
        let shard = &mut Shard { store: &mut self.store, now: NOW, served, hidden: b"hidden" };
        self.indexes.prepare(shard, (0, NAME), &|| true).unwrap()
    }

    /// A current index whose graphs have all vectors.
    fn index(&mut self) -> Arc<Index> {
        let served = Some(Arc::clone(&self.slots));
        let shard = &mut Shard { store: &mut self.store, now: NOW, served, hidden: b"hidden" };
        while self.indexes.has_work(shard.store) {
            self.indexes.work(shard, &|| false);
        }
        let index = self.indexes.prepare(shard, (0, NAME), &|| false).unwrap().index;
        // Several builders share a graph, as on a machine with many cores.
        std::thread::scope(|scope| {
            for job in self.indexes.take_graph_jobs() {
                scope.spawn(|| {
                    let mut job = Some(job);
                    while let Some(rest) = job.take() {
                        job = rest.run();
                    }
                });
            }
        });
        index
    }

    fn select(&mut self, request: &Request<'_>, selection: Selection) -> Reader {
        let index = self.index();
        let resolved = resolve(self.store.db(0), NAME).unwrap();
        let mut reader = Reader::new((request, selection), (&resolved, &index), (0, NOW)).unwrap();
        reader.select(&index, false, &|| false).unwrap();
        reader
    }
}

impl Shards {
    /// `definition`: the words of FT.CREATE after the name.
    pub(crate) fn new(count: usize, definition: &str) -> Shards {
        Shards::with_rules(count, definition, TextRules::Unicode)
    }

    pub(crate) fn with_rules(count: usize, definition: &str, rules: TextRules) -> Shards {
        let words = definition.split(' ').map(str::as_bytes).collect();
        let definition = &Definition::Index(words, rules).encode(NAME).unwrap();
        let member = |at: usize| {
            let mut store = Store::new(1, Graveyard::immediate(), Rng::new(1));
            store.apply(0, &Effect::IndexSet { name: NAME, definition }).unwrap();
            let (first, end) = (at * Slot::COUNT / count, (at + 1) * Slot::COUNT / count);
            let slots = Arc::new(format!("{first}-{}", end - 1).parse().unwrap());
            Member { store, indexes: Indexes::default(), slots, peers: Peers::CURRENT }
        };
        Shards((0..count).map(member).collect())
    }

    /// Replaces the definition, as FT.ALTER does.
    pub(crate) fn redefine(&mut self, definition: &str) {
        let words = definition.split(' ').map(str::as_bytes).collect();
        let definition = &Definition::Index(words, TextRules::Unicode).encode(NAME).unwrap();
        for member in &mut self.0 {
            member.store.apply(0, &Effect::IndexSet { name: NAME, definition }).unwrap();
        }
    }

    /// The keys that a query finds, in the order of the reply.
    pub(crate) fn keys(&mut self, query: &str, options: &str) -> String {
        self.ask(Kind::Search, query, &format!("NOCONTENT {options}"), &[]).unwrap()[1..].join(" ")
    }

    /// Replaces a hash. Without pairs, the key is deleted.
    pub(crate) fn put(&mut self, key: &str, pairs: &[(&str, &[u8])]) {
        let key = key.as_bytes();
        let owner = self.0.iter_mut().find(|it| it.slots.contains(Slot::of(key))).unwrap();
        owner.store.apply(0, &Effect::Delete { key }).unwrap();
        let pairs = pairs.iter().flat_map(|(field, value)| [field.as_bytes(), value]).collect();
        owner.store.apply(0, &Effect::HashSet { key, pairs }).unwrap();
    }

    /// Lets the indexes follow the writes so far.
    pub(crate) fn settle(&mut self) {
        self.0.iter_mut().for_each(|member| drop(member.index()));
    }

    pub(crate) fn parts(&mut self, request: &Request<'_>) -> Result<Vec<Part>, String> {
        let plan = |member: &mut Member| {
            request
                .selection(&member.index().schema, member.peers)
                .map_err(|error| format!("{error:?}"))
        };
        let mut counts = Vec::new();
        if self.0.len() > 1 && plan(&mut self.0[0])?.needs_counts() {
            for member in &mut self.0 {
                let mut selection = plan(member)?;
                selection.only_counts = true;
                counts
                    .push(member.select(request, selection).into_part(request, &|| false).unwrap());
            }
        }
        let part = |member: &mut Member| {
            let mut selection = plan(member)?;
            selection.counts = (!counts.is_empty()).then(|| Part::counts(&counts));
            let mut reader = member.select(request, selection);
            while reader.read(member.store.db(0), &|| false).unwrap() == Progress::Batch {
                reader.reduce(request, &|| false).unwrap();
            }
            Ok(Part::decode(&reader.into_part(request, &|| false).unwrap().encode()).unwrap())
        };
        self.0.iter_mut().map(part).collect()
    }

    /// Like [`Shards::ask`] for one shard, with writes between the slices. `None`: the view has lost a hit.
    pub(crate) fn ask_in_slices(
        &mut self,
        (kind, command): (Kind, &str),
        kept_bytes_max: usize,
        mut write: impl FnMut(&mut Shards),
    ) -> Option<Vec<String>> {
        let words = Vec::from_iter([NAME].into_iter().chain(command.split(' ').map(str::as_bytes)));
        let (request, member) = (&Request::parse(kind, &words).unwrap(), &mut self.0[0]);
        let selection = request.selection(&member.index().schema, member.peers).unwrap();
        let mut reader = member.select(request, selection);
        let memory = member.store.query_memory();
        reader.view = member.store.view(0, NAME, kept_bytes_max, memory);
        loop {
            write(self);
            self.settle();
            match reader.read(self.0[0].store.db(0), &|| true).unwrap() {
                Progress::Unfinished => {}
                Progress::Outdated => return None,
                Progress::Batch => reader.reduce(request, &|| false).unwrap(),
                Progress::Done => {
                    return Some(
                        self.finish(request, vec![reader.into_part(request, &|| false).unwrap()]),
                    );
                }
            }
        }
    }

    /// The words of the reply in RESP2, depth first. `options` are split at spaces.
    pub(crate) fn ask(
        &mut self,
        kind: Kind,
        query: &str,
        options: &str,
        more: &[&[u8]],
    ) -> Result<Vec<String>, String> {
        let options = options.split_whitespace().map(str::as_bytes).chain(more.iter().copied());
        let head = [NAME].into_iter().chain((kind == Kind::Hybrid).then_some(&b"SEARCH"[..]));
        let words = Vec::from_iter(head.chain([query.as_bytes()]).chain(options));
        let request = Request::parse(kind, &words).map_err(|error| format!("{error:?}"))?;
        let parts = self.parts(&request)?;
        assert!(Part::fit(&parts));
        Ok(self.finish(&request, parts))
    }

    fn finish(&mut self, request: &Request<'_>, parts: Vec<Part>) -> Vec<String> {
        let (Member { store, indexes, .. }, mut out) = (&mut self.0[0], Vec::new());
        let schema = indexes.open(store, 0, NAME).unwrap().schema;
        let (checksum, graveyard) =
            (resolve(store.db(0), NAME).unwrap().checksum(), store.graveyard().clone());
        let finisher = Finisher {
            name: NAME.into(),
            checksum,
            schema,
            graveyard,
            random: 1,
            spent: Duration::ZERO,
        };
        let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
        search::finish(request, &finisher, parts, &|| false, reply).unwrap();
        words(response::decode(&out, &ResponseLimits::default()).unwrap().unwrap().0)
    }

    /// The size that FT.INFO shows for the first shard, in MiB.
    pub(crate) fn size(&mut self) -> f64 {
        self.settle();
        let Member { store, indexes, slots, .. } = &mut self.0[0];
        let shard =
            &mut Shard { store, now: NOW, served: Some(Arc::clone(slots)), hidden: b"hidden" };
        let status = indexes.prepare(shard, (0, NAME), &|| false).unwrap();
        let part = Part::of_info(&resolve(store.db(0), NAME).unwrap(), &status, [0, 0]);
        let info = self.finish(&Request::parse(Kind::Info, &[NAME]).unwrap(), vec![part]);
        info.iter()
            .skip_while(|word| *word != "total_index_memory_sz_mb")
            .nth(1)
            .unwrap()
            .parse()
            .unwrap()
    }
}

fn words(reply: Response) -> Vec<String> {
    match reply {
        Response::Array(items) => items.into_iter().flat_map(words).collect(),
        Response::Integer(number) => vec![number.to_string()],
        other => vec![String::from_utf8_lossy(other.as_bytes().unwrap_or(b"null")).into_owned()],
    }
}
