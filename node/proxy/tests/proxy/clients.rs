//! `CLIENT INFO`, `CLIENT LIST` and `CLIENT KILL`.

use crate::harness::Fault;
use crate::shoal;

#[track_caller]
fn assert_fields(line: &str, expected: &str) {
    for field in expected.split(' ') {
        let mut fields = line.split_whitespace();
        assert!(fields.any(|it| it == field), "no {field} in {line}");
    }
}

#[test]
fn client_info_has_the_values_of_the_client_and_not_of_its_link() {
    let mut net = shoal();
    net.client();
    let client = net.connect_from("127.0.0.1:50001");
    assert_fields(
        &net.call(client, "CLIENT INFO"),
        "addr=127.0.0.1:50001 flags=N watch=0 redir=-1 tot-net-in=26 tot-net-out=0 tot-cmds=0",
    );
    net.call(
        client,
        "SELECT 3; READONLY; CLIENT NO-EVICT ON; CLIENT NO-TOUCH on; CLIENT CAPA redirect; \
         WATCH a {a}1; WATCH a",
    );
    let written = net.peer(client).bytes_read;
    assert_fields(
        &net.call(client, "CLIENT INFO"),
        &format!("flags=reT capa=r db=3 watch=2 cmd=client|info tot-net-out={written} tot-cmds=8"),
    );
    net.call(client, "RESET; HELLO 3; CLIENT TRACKING ON BCAST");
    net.advance(1500);
    net.take_replies(client);
    assert_fields(
        &net.call(client, "CLIENT INFO"),
        "flags=tB db=0 watch=0 redir=0 resp=3",
    );
}

#[test]
fn client_list_shows_the_transaction_and_unparsed_input_of_another_client() {
    let mut net = shoal();
    let [admin, other] = [net.client(), net.client()];
    net.call(other, "MULTI; GET a");
    net.send_bytes(other, b"*1\r\n");
    assert_fields(
        &net.call(admin, "CLIENT LIST FLAGS x"),
        "flags=x multi=1 qbuf=4 cmd=get",
    );
}

#[test]
fn repeated_id_filters_select_any_of_the_ids() {
    let mut net = shoal();
    let clients = [(); 3].map(|()| net.client());
    let [first, second, _] = clients.map(|client| net.call(client, "CLIENT ID"));
    let command = format!("CLIENT LIST ID {first} ID {second}");
    assert_eq!(net.call(clients[2], &command).lines().count(), 2);
    let command = format!("CLIENT KILL NOT-ID {first} IP 127.0.0.1");
    assert_eq!(net.call(clients[2], &command), "1");
    assert_eq!(clients.map(|it| net.is_open(it)), [true, false, true]);
}

#[test]
fn client_info_needs_the_permission_of_a_node() {
    let mut net = shoal();
    let client = net.client();
    for node in &mut net.cluster.nodes {
        node.always("CLIENT INFO", Fault::reject("NOPERM"));
    }
    assert_eq!(net.call(client, "CLIENT INFO"), "-NOPERM");
}
