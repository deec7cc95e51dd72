//! Effects on whole keys and databases.

use wire::effect::Effect;

use super::{ApplyError, Outcome};
use crate::db::Db;
use crate::environment::Environment;
use crate::store::Store;

pub(super) fn apply(
    store: &mut Store,
    db: u16,
    effect: &Effect<'_>,
) -> Result<Outcome, ApplyError> {
    let outcome = change(store, db, effect)?;
    if matches!(effect, Effect::FlushDb | Effect::FlushAll | Effect::SwapDb { .. }) {
        store.renew_indexes_version();
    }
    if store.access().is_lrm {
        // Under the other policies, these effects keep the clock of the key.
        let (db, key) = match *effect {
            Effect::Rename { to: key, .. } => (db, key),
            Effect::Copy { to_db, to: key, .. } | Effect::Move { key, to_db } => (to_db, key),
            _ => return Ok(outcome),
        };
        let (db, env) = parts(store, db);
        db.set_clock(key, env.clocks.fresh());
    }
    Ok(outcome)
}

fn change(store: &mut Store, db: u16, effect: &Effect<'_>) -> Result<Outcome, ApplyError> {
    match *effect {
        Effect::Rename { from, to } => rename(store, db, from, to),
        Effect::Copy { from, to_db, to } => copy(store, db, from, to_db, to),
        Effect::Move { key, to_db } => move_key(store, db, key, to_db),
        Effect::ExpireAt { key, at } => {
            let (db, env) = parts(store, db);
            Ok(Outcome::flag(db.set_expiry(env, key, Some(at)).is_some()))
        }
        Effect::Persist { key } => {
            let (db, env) = parts(store, db);
            Ok(Outcome::flag(db.set_expiry(env, key, None).flatten().is_some()))
        }
        Effect::SetClock { key, clock } => {
            Ok(Outcome::flag(store.dbs[usize::from(db)].set_clock(key, clock)))
        }
        Effect::FlushDb => {
            let (db, env) = parts(store, db);
            Ok(Outcome::count(db.flush(env)))
        }
        Effect::FlushAll => {
            let env = &mut store.env;
            Ok(Outcome::count(store.dbs.iter_mut().map(|db| db.flush(env)).sum()))
        }
        Effect::SwapDb { a, b } => {
            store.dbs.swap(usize::from(a), usize::from(b));
            Ok(Outcome(1))
        }
        _ => unreachable!("apply sends only effects on keys here"),
    }
}

/// A database and what its changes need.
fn parts(store: &mut Store, db: u16) -> (&mut Db, &mut Environment) {
    (&mut store.dbs[usize::from(db)], &mut store.env)
}

fn rename(store: &mut Store, db: u16, from: &[u8], to: &[u8]) -> Result<Outcome, ApplyError> {
    let (db, env) = parts(store, db);
    if from == to {
        return db.get(from).map(|_| Outcome(1)).ok_or(ApplyError::NoSuchKey);
    }
    let departed = db.depart(env, from).ok_or(ApplyError::NoSuchKey)?;
    db.arrive(env, departed.with_key(to));
    Ok(Outcome(1))
}

fn copy(
    store: &mut Store,
    db: u16,
    from: &[u8],
    to_db: u16,
    to: &[u8],
) -> Result<Outcome, ApplyError> {
    let source = store.db(db).get(from).ok_or(ApplyError::NoSuchKey)?;
    if db != to_db || from != to {
        let copy = source.copy_as(to);
        let (db, env) = parts(store, to_db);
        db.insert(env, copy);
    }
    Ok(Outcome(1))
}

fn move_key(store: &mut Store, db: u16, key: &[u8], to_db: u16) -> Result<Outcome, ApplyError> {
    if store.db(db).get(key).is_none() {
        return Err(ApplyError::NoSuchKey);
    }
    if store.db(to_db).get(key).is_some() {
        return Err(ApplyError::KeyExists);
    }
    let (from, env) = parts(store, db);
    let departed = from.depart(env, key).expect("looked up above");
    let (to, env) = parts(store, to_db);
    to.arrive(env, departed);
    Ok(Outcome(1))
}
