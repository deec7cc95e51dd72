//! Random writes for a feed. Most are not idempotent, so a lost, repeated or overtaken entry shows in the copy.

use crate::random::Random;

/// The keys of the feed. The writes also use other keys.
pub const PATTERN: &str = "in:*";
const KEYS_OF_TYPE: usize = 12;
/// A transaction keeps a value of this size under a hidden name.
const LARGE_BYTES: usize = 20 << 10;

/// `@t` is a key of the type `t`, `#` a small number, and `%` a new word. A `;` separates commands.
const WRITES: &[&str] = &[
    "SET @s %",
    "SET @s % PX 150",
    "SET @s % EX 86400",
    "SET @s LARGE",
    "APPEND @s %",
    "APPEND @s %",
    "SETRANGE @s # %",
    "MSET @s % @s % out:s# %",
    "GETDEL @s",
    "INCRBY @n #",
    "PFADD @p %",
    "RPUSH @l % %",
    "RPUSH @l % %",
    "LPUSH @l # % #",
    "LPOP @l",
    "RPOP @l 2",
    "LSET @l -1 %",
    "LINSERT @l AFTER # %",
    "LREM @l -1 #",
    "LTRIM @l 1 40",
    "LMOVE @l @l LEFT RIGHT",
    "HSET @h f# % f# %",
    "HINCRBY @h n #",
    "HDEL @h f#",
    "HPEXPIRE @h 150 FIELDS 1 f#",
    "SADD @e # m#",
    "SPOP @e",
    "SMOVE @e @e #",
    "SUNIONSTORE @e @e @e",
    "ZADD @z # m# 1.5 m#",
    "ZINCRBY @z 0.25 m#",
    "ZPOPMIN @z",
    "XADD @x MAXLEN 20 * a % b %",
    "JSON.SET @j $ {\"list\":[#],\"text\":\"%\"}",
    "JSON.ARRAPPEND @j $.list # #",
    "JSON.STRAPPEND @j $.text \"%\"",
    "JSON.SET @j $.f# #",
    "JSON.ARRPOP @j $.list 0",
    "JSON.ARRTRIM @j $.list 1 5",
    "BF.ADD @b %",
    "DEL @h @j @x",
    "EXPIRE @l 86400",
    "PERSIST @l",
    "RENAME @l @l",
    "RENAME @s @s",
    "RENAME out:s# @s",
    "RENAME @s out:s#",
    "COPY @x @x REPLACE",
    "COPY @z @z REPLACE",
    "MULTI;APPEND @s %;RPUSH @l %;DEL @s;INCR @n;EXEC",
    // The node runs this script first, and undoes it if the second key is in another shard.
    "EVAL redis.call('APPEND',KEYS[1],ARGV[2]);redis.call('RPUSH',ARGV[1],ARGV[2]);redis.call('APPEND',KEYS[1],'!') 1 @s @l %",
];

/// The commands of one random write, each with one space between its words. A reply may be an error.
pub fn random_writes(random: &mut Random) -> Vec<String> {
    let (mut text, mut template) = (String::new(), random.pick(WRITES).chars());
    while let Some(char) = template.next() {
        text += &match char {
            '@' => format!(
                "in:{}{}",
                template.next().expect("a type"),
                random.between(1, KEYS_OF_TYPE)
            ),
            '#' => random.between(0, 9).to_string(),
            '%' => format!("w{:x}", random.next_u64() >> 44),
            other => other.to_string(),
        };
    }
    let text = text.replace("LARGE", &"x".repeat(LARGE_BYTES));
    if text.starts_with("EVAL") { vec![text] } else { text.split(';').map(str::to_owned).collect() }
}
