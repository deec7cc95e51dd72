//! What the client makes of answers that are lost or refuse: against a server that answers as it is told.

use std::sync::atomic::{AtomicU32, Ordering};

use api::client::{Client, ClientError, LEADER_WAIT};
use api::{ApiError, ClusterStatus, ErrorCode, MemberStatus};
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use crate::world::{CLUSTER, SECRET, instance};

/// Takes a request and does not answer it.
const LOST: Option<ErrorCode> = None;

/// Refuses one request after another with these codes, and is gone then.
async fn refusing(codes: &[Option<ErrorCode>]) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("address").to_string();
    let codes = codes.to_vec();
    tokio::spawn(async move {
        for code in codes {
            let (mut stream, _) = listener.accept().await.expect("accept");
            read_request(&mut stream).await;
            let Some(code) = code else { continue };
            let error = ApiError::new(code, "refused");
            answer(&mut stream, error.status(), &error).await;
        }
    });
    Client::new(vec![address], CLUSTER, SECRET).patient(LEADER_WAIT)
}

/// Its first line.
async fn read_request(stream: &mut TcpStream) -> String {
    let mut request = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&request).to_lowercase();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let length = length.map_or(0, |length| length.parse().expect("a length"));
            if body.len() >= length {
                return head.lines().next().unwrap_or_default().to_owned();
            }
        }
        assert_ne!(stream.read_buf(&mut request).await.expect("read"), 0, "the request is whole");
    }
}

async fn answer(stream: &mut TcpStream, status: u16, body: &impl Serialize) {
    let body = serde_json::to_string(body).expect("JSON");
    let head = format!("HTTP/1.1 {status} so\r\ncontent-length: {}", body.len());
    let answer = format!("{head}\r\nconnection: close\r\n\r\n{body}");
    stream.write_all(answer.as_bytes()).await.expect("written");
}

/// Three servers: one that takes requests and answers nothing, one that follows, and one that leads and refuses each change. Tells
/// what they were asked, each with its number.
async fn one_of_three_is_silent() -> (Vec<String>, mpsc::UnboundedReceiver<(u64, String)>) {
    let (tell, asked) = mpsc::unbounded_channel();
    let mut listeners = Vec::new();
    for _ in 1..=3 {
        listeners.push(TcpListener::bind("127.0.0.1:0").await.expect("bind"));
    }
    let address = |listener: &TcpListener| listener.local_addr().expect("address").to_string();
    let addresses: Vec<String> = listeners.iter().map(address).collect();
    let member = |(id, address): (u64, &String)| MemberStatus {
        id,
        address: address.clone(),
        leader: id == 3,
        voter: true,
        silent_ms: None,
        lag_entries: None,
    };
    let members: Vec<MemberStatus> = (1..).zip(&addresses).map(member).collect();
    for (server, listener) in (1..).zip(listeners) {
        let (tell, members) = (tell.clone(), members.clone());
        tokio::spawn(async move {
            let status =
                ClusterStatus { cluster: CLUSTER, server, leader: Some(3), term: 1, members };
            let mut silent = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let request = read_request(&mut stream).await;
                let is_question = request.starts_with("get /v1/cluster ");
                // The test may be over.
                let _ = tell.send((server, request));
                if server == 1 {
                    silent.push(stream);
                } else if is_question {
                    answer(&mut stream, 200, &status).await;
                } else {
                    let error = ApiError::new(ErrorCode::Conflict, "refused");
                    answer(&mut stream, error.status(), &error).await;
                }
            }
        });
    }
    (addresses, asked)
}

#[tokio::test]
async fn an_answer_that_trickles_in_is_waited_for() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("address").to_string();
    // With a second server to ask, the client turns away from a silent one after 0.8 s.
    let client = Client::new(vec![address, "127.0.0.1:1".to_owned()], CLUSTER, SECRET);
    let slow_line = async {
        let (mut stream, _) = listener.accept().await.expect("accept");
        read_request(&mut stream).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 12\r\n\r\n").await.expect("written");
        for byte in b"[          ]" {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            stream.write_u8(*byte).await.expect("the client still listens");
        }
    };
    let (events, ()) = tokio::join!(client.events(0), slow_line);
    assert!(events.expect("an answer").is_empty());
}

#[tokio::test]
async fn a_command_goes_to_the_leader_alone_while_another_server_is_silent() {
    let (addresses, mut asked) = one_of_three_is_silent().await;
    let client = Client::new(addresses, CLUSTER, SECRET).searching();
    for _ in 0..2 {
        let error = client.remove_host("h", false).await.expect_err("refused");
        assert_eq!(error.code(), Some(ErrorCode::Conflict), "{error}");
    }
    let mut requests = Vec::new();
    while let Ok(request) = asked.try_recv() {
        requests.push(request);
    }
    let asked_for = |method: &str| -> Vec<u64> {
        let fitting = requests.iter().filter(|(_, request)| request.starts_with(method));
        fitting.map(|(server, _)| *server).collect()
    };
    assert_eq!(asked_for("delete"), [3, 3], "{requests:?}");
    let silent = asked_for("get").into_iter().filter(|server| *server == 1).count();
    assert_eq!(silent, 1, "who has answered is asked at once the next time: {requests:?}");
}

#[tokio::test]
async fn a_change_is_asked_for_again_until_its_outcome_is_known() {
    use ErrorCode::{Exists, Invalid, NoLeader, Timeout};
    // What was answered, and whether the change may have been made.
    let cases: [(&[Option<ErrorCode>], bool); 5] = [
        (&[Some(NoLeader), Some(NoLeader), Some(Exists)], false),
        // It may exist because the first request made it.
        (&[LOST, Some(NoLeader), Some(Exists)], true),
        (&[Some(Timeout), Some(Exists)], true),
        // As a user that is to be removed, and is gone.
        (&[LOST, Some(Invalid)], true),
        (&[Some(Invalid)], false),
    ];
    for (codes, may_be_made) in cases {
        let client = refusing(codes).await;
        let error = client.create_instance(&instance("cache", 0, 7000)).await.expect_err("refused");
        assert_eq!(matches!(error, ClientError::Unknown { .. }), may_be_made, "{codes:?}: {error}");
        assert_eq!(error.to_string().contains("may have been made"), may_be_made, "{error}");
    }
}

#[tokio::test]
async fn what_must_not_happen_twice_is_sent_again_only_when_it_was_not_taken() {
    let client = refusing(&[Some(ErrorCode::NoLeader), Some(ErrorCode::Conflict)]).await;
    let error = client.remove_host("h", false).await.expect_err("refused");
    assert_eq!(error.code(), Some(ErrorCode::Conflict), "the second request is answered: {error}");
    let client = refusing(&[LOST, Some(ErrorCode::Conflict)]).await;
    let error = client.remove_host("h", false).await.expect_err("lost");
    assert!(matches!(error, ClientError::Unknown { .. }), "there is no second request: {error}");
    assert!(error.to_string().ends_with("the connection was lost before it answered"), "{error}");
    let client = refusing(&[LOST, Some(ErrorCode::NotFound)]).await;
    client.delete_instance("cache").await.expect("the second request only looks for it");
}

#[tokio::test]
async fn a_request_that_waits_says_so_once() {
    static TOLD: AtomicU32 = AtomicU32::new(0);
    let client = refusing(&[Some(ErrorCode::NoLeader), Some(ErrorCode::NoLeader), LOST]).await;
    let client = client.telling(|why, wait| {
        assert!(matches!(why, ClientError::Leaderless { .. }), "{why}");
        assert_eq!(wait, LEADER_WAIT);
        TOLD.fetch_add(1, Ordering::Relaxed);
    });
    client.remove_host("h", false).await.expect_err("lost");
    assert_eq!(TOLD.load(Ordering::Relaxed), 1);
}
